//! Settings from environment variables.

use super::*;

/// `variables` has `NAME=value` without the prefix, separated by `;`.
fn read(variables: &str) -> Result<Settings, String> {
    let pairs = variables.split(';').filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(name, value)| (format!("QUORATE_{name}").into(), value.into()));
    Settings::from_variables(&Variables::new(pairs))
}

#[track_caller]
fn assert_reads(variables: &str, expected: &Settings) {
    let settings = read(variables).unwrap();
    assert_eq!(format!("{settings:?}"), format!("{expected:?}"));
}

#[test]
fn without_variables_or_with_empty_ones_the_program_is_the_only_member() {
    let mut alone = Settings::new(NodeId(1), "quorate-data/n1", "127.0.0.1:7001");
    alone.founders = [(NodeId(1), alone.listen.clone())].into();
    assert_reads("", &alone);
    let empty = "ID=;FOUNDERS= ;JOIN=,;REPLACES=;DATA=;LISTEN=;ADVERTISE= ;CLUSTER=;TLS_KEY=";
    assert_reads(empty, &alone);
}

#[test]
fn a_founder_listens_at_its_address_and_spaces_do_not_matter() {
    let mut founder = Settings::new(NodeId(2), "quorate-data/n2", "b:2");
    founder.founders = [(NodeId(1), "a:1".into()), (NodeId(2), "b:2".into())].into();
    assert_reads("ID=2;FOUNDERS=1=a:1,2=b:2", &founder);
    assert_reads("ID= 2 ;FOUNDERS= 1 = a:1 , 2=b:2 ,", &founder);
}

#[test]
fn each_variable_sets_its_field() {
    let mut all = Settings::new(NodeId(4), "/data", "0.0.0.0:4");
    all.join = vec!["a:1".into(), "b:2".into()];
    all.replaces = Some(NodeId(3));
    all.advertise = Some("d:4".into());
    all.founding = Founding::Auto;
    all.replaces_itself = true;
    all.trusted_network = true;
    all.insecure_admin = true;
    all.read_leases = false;
    all.hold_version = Some(2);
    all.restore = Some("/backup".into());
    all.restore_after = Some(9);
    all.cluster = "bank".into();
    all.verify_every = Some(Duration::from_secs(1_800));
    all.tls = Some(TlsOptions {
        domain: "test".into(),
        certificate: "cert".into(),
        key: "key".into(),
        authorities: "ca".into(),
    });
    let variables = "ID=my-bank-4;DATA=/data;LISTEN=0.0.0.0:4;JOIN=a:1, b:2;REPLACES=3;ADVERTISE=d:4;CLUSTER=bank;\
                     TLS_DOMAIN=test;TLS_CERT=cert;TLS_KEY=key;TLS_CA=ca;FOUND=auto;REPLACES_ITSELF=true;\
                     INSECURE_ADMIN=true;HOLD_VERSION=2;RESTORE=/backup;RESTORE_AFTER=9;VERIFY_EVERY=30m;\
                     READ_LEASES=false;TRUSTED_NETWORK=raft";
    assert_reads(variables, &all);
    assert_eq!(read("ID=4;ADVERTISE=d:4").unwrap().listen, "d:4");
}

#[test]
fn only_the_port_raft_makes_the_network_trusted() {
    for (variables, is_trusted) in [
        ("TRUSTED_NETWORK=raft,http", true),
        ("TRUSTED_NETWORK=http", false),
        ("TRUSTED_NETWORK=", false),
        ("INSECURE_ADMIN=true", false),
    ] {
        let settings = read(variables).unwrap();
        assert_eq!(settings.trusted_network, is_trusted, "{variables}");
    }
    assert!(!read("TRUSTED_NETWORK=raft").unwrap().insecure_admin);
}

#[test]
fn an_error_names_its_variable() {
    for (variables, expected) in [
        ("ID=two", "QUORATE_ID has the id \"two\""),
        ("ID=1;REPLACES=-1", "QUORATE_REPLACES has the id \"-1\""),
        ("FOUNDERS=a:1", "has \"a:1\"; write ID=HOST:PORT"),
        ("FOUNDERS=n1=a:1", "QUORATE_FOUNDERS has the id \"n1\""),
        ("FOUNDERS=1=a:1,1=b:2", "has the id 1 twice"),
        ("FOUNDERS=1=a:1", "set QUORATE_ID"),
        ("ID=bank-", "QUORATE_ID has the id \"bank-\""),
        ("TRUSTED_NETWORK=true", "NETWORK is \"true\"; write raft"),
        ("FOUND=yes", "write auto, all or never"),
        ("VERIFY_EVERY=60", "write a time such as 90s"),
        ("REPLACES_ITSELF=2", "write true or false"),
        ("JOIN=a:1", "set QUORATE_ID"),
        ("REPLACES=1", "set QUORATE_ID"),
        ("ID=2;FOUNDERS=1=a:1", "set QUORATE_LISTEN"),
        ("TLS_DOMAIN=test", "set all of QUORATE_TLS_DOMAIN"),
        ("TLS_CERT=a;TLS_KEY=b;TLS_CA=c", "or none"),
    ] {
        let why = read(variables).unwrap_err();
        assert!(why.contains(expected), "{variables}: {why}");
    }
}

#[test]
fn an_unusable_address_names_its_setting() {
    for (variables, expected) in [
        ("ID=1;FOUNDERS=1=a", "`founders`, \"a\" is not HOST:PORT"),
        ("ID=2;LISTEN=b:2;JOIN=a:0", "`join`, \"a:0\" needs a port"),
        ("ID=2;ADVERTISE=0.0.0.0:2", "`advertise`, 0.0.0.0:2 is an"),
        ("ID=2;LISTEN=0.0.0.0:2", "or set `advertise`"),
    ] {
        let why = read(variables).unwrap().address().unwrap_err().to_string();
        assert!(why.contains(expected), "{variables}: {why}");
    }
}

#[test]
fn the_founders_have_two_spellings_and_lists_split_at_any_white_space() {
    let expected = read("ID=2;FOUNDERS=1=a:1,2=b:2;JOIN=c:3,d:4").unwrap();
    for founders in [
        "FOUNDER=1=a:1,2=b:2",
        "FOUNDERS=1=a:1\n2=b:2\n",
        "FOUNDER=1=a:1 \t 2=b:2;FOUNDERS=1=a:1,2=b:2",
        "FOUNDER= ;FOUNDERS=1=a:1\r\n2=b:2",
    ] {
        assert_reads(&format!("ID=2;{founders};JOIN=c:3\n  d:4"), &expected);
    }
    let why = read("ID=1;FOUNDER=1=a:1;FOUNDERS=1=a:1,2=b:2").unwrap_err();
    assert!(why.contains("their values differ"), "{why}");
}

#[test]
fn a_variable_that_is_unsafe_to_ignore_is_refused_with_the_right_name() {
    for (variables, expected) in [
        ("FOUNDRES=x", "mean QUORATE_FOUNDERS?"),
        ("FOUND=all;FOUNDE=x", "mean QUORATE_FOUNDER?"),
        ("founders=x", "mean QUORATE_FOUNDERS?"),
        ("TRUSTED_NETWORKS=raft", "mean QUORATE_TRUSTED_NETWORK?"),
        ("JOINS=x", "mean QUORATE_JOIN?"),
        ("DATA_DIR=x", "mean QUORATE_DATA?"),
        ("TLSKEY=x", "mean QUORATE_TLS_KEY?"),
        ("TLS_CA_FILE=x", "mean QUORATE_TLS_CA?"),
        ("REPLACE_ITSLEF=x", "mean QUORATE_REPLACES_ITSELF?"),
        ("PEER=x", "in QUORATE_FOUNDERS"),
        ("PEERS=x", "in QUORATE_FOUNDERS"),
        ("DATA_TOKEN_FILE=x", "QUORATE_TLS_*"),
        ("ADMIN_TOKEN_FILE=x", "QUORATE_TLS_*"),
        ("CLOCK_DRIFT=20", "`Settings::tune`"),
    ] {
        let why = read(variables).unwrap_err();
        assert!(why.contains(expected), "{variables}: {why}");
    }
    let misspelt = Variables::new([("QOURATE_JOIN".into(), "a:1".into())]);
    assert!(Settings::from_variables(&misspelt).is_err());
}

#[test]
fn the_variables_of_others_are_ignored() {
    let alone = read("").unwrap();
    let of_kubernetes = "SERVICE_HOST SERVICE_PORT SERVICE_PORT_RAFT PORT PORT_8101_TCP \
        PORT_8101_TCP_ADDR PEER_PORT PEER_SERVICE_HOST DATA_PORT TLS_PORT";
    let of_commands = "SERVER TOKEN_FILE CA_FILE CLUSTER_ID LEASE JOB JOB_WORD_0";
    let of_the_service = "HTTP HTTP_CA ADVERTISE_HTTP LOG_FORMAT MAX_DATA SNAPSHOT_EVERY";
    let of_programs = "THOROUGH SEEDS SCALE RUN SOURCE OLD_PROGRAM IP VERSION ADMIN_TOKEN";
    for names in [of_kubernetes, of_commands, of_the_service, of_programs] {
        for name in names.split_whitespace() {
            assert_reads(&format!("{name}=x"), &alone);
        }
    }
    assert_reads("PEER=;JOINS= ", &alone);
    assert_reads("DATA_DIR=/;DATA=quorate-data/n1", &alone);
}

#[test]
fn no_error_and_no_debug_output_has_a_secret() {
    let tls = "TLS_DOMAIN=test;TLS_CERT=a.pem;TLS_CA=ca.pem";
    for variables in [
        format!("{tls};TLS_KEY=-----BEGIN PRIVATE KEY-----\ns3cret\n"),
        format!("{tls};TLS_KEY=LS0tLS1CRUdJTiBQs3cret"),
        format!("{tls};TLS_KEY=MIGHAgEA/s3cret"),
        "ID=2;LISTEN=b:2;JOIN=ann:s3cret@a:1".to_owned(),
        "ID=1;FOUNDERS=1=http://ann:s3cret,more@a:1".to_owned(),
        "RESTORE=https://ann:s3cret@backups/monday".to_owned(),
        "TLS_KEYS=s3cret".to_owned(),
    ] {
        let read = read(&variables);
        let tls = read.as_ref().ok().and_then(|it| it.tls.as_ref());
        let said = format!("{read:?} {:?}", tls.map(|tls| tls.check(NodeId(1))));
        assert!(!said.contains("s3cret"), "{said}");
    }
    let said = host_and_port("ann:s3cret@a:1").unwrap_err();
    assert!(!said.contains("s3cret"), "{said}");
}

#[test]
fn a_sole_group_waits_for_the_other_hosts_of_the_settings() {
    let waits = |founders: &[u64], join: &[&str]| {
        let mut settings = Settings::new(NodeId(1), "data", "127.0.0.1:7001");
        let place = |id: &u64| (NodeId(*id), format!("127.0.0.1:700{id}"));
        settings.founders = founders.iter().map(place).collect();
        settings.join = join.iter().map(|it| (*it).to_owned()).collect();
        let mut options = HostOptions::new(settings.id);
        settings.fill_host(&mut options, 1).unwrap();
        options.groups.has_unlisted_members
    };
    assert_eq!(waits(&[1], &[]), Some(false));
    assert_eq!(waits(&[1, 2], &[]), Some(true));
    assert_eq!(waits(&[1], &["127.0.0.1:7002"]), Some(true));
}
