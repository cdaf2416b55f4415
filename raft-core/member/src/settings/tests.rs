//! Settings from environment variables.

use super::*;

/// `variables` has `NAME=value` without the prefix, separated by `;`.
fn read(variables: &str) -> Result<Settings, String> {
    Settings::from_variables(|name| {
        let mut pairs = variables.split(';').filter_map(|pair| pair.split_once('='));
        let found = pairs.find(|(short, _)| name.strip_prefix("QUORATE_") == Some(short));
        found.map(|(_, value)| value.into())
    })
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
    (all.founding, all.replaces_itself) = (Founding::All, true);
    (all.insecure_admin, all.hold_version) = (true, Some(2));
    (all.restore, all.restore_after) = (Some("/backup".into()), Some(9));
    all.cluster = "bank".into();
    all.tls = Some(TlsOptions {
        domain: "test".into(),
        certificate: "cert".into(),
        key: "key".into(),
        authorities: "ca".into(),
    });
    let variables = "ID=my-bank-4;DATA=/data;LISTEN=0.0.0.0:4;JOIN=a:1, b:2;REPLACES=3;ADVERTISE=d:4;CLUSTER=bank;\
                     TLS_DOMAIN=test;TLS_CERT=cert;TLS_KEY=key;TLS_CA=ca;FOUND=all;REPLACES_ITSELF=true;\
                     INSECURE_ADMIN=true;HOLD_VERSION=2;RESTORE=/backup;RESTORE_AFTER=9";
    assert_reads(variables, &all);
    assert_eq!(read("ID=4;ADVERTISE=d:4").unwrap().listen, "d:4");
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
        ("FOUND=yes", "write auto, all or never"),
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
