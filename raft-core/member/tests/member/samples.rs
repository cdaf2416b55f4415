//! `check_upgrades` for each edit of a bank.

#![allow(clippy::disallowed_types, reason = "the tests need a random order")]

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::PathBuf;

use quorate_raft::check_upgrades;
use serde_json::{Value, json};

use super::edits::*;
use super::*;

struct File {
    directory: TempDir,
}

impl File {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { directory }
    }

    fn of_first() -> Self {
        let file = Self::new();
        file.check::<first::Bank>().unwrap();
        file
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("tests/samples.txt")
    }

    fn text(&self) -> String {
        fs::read_to_string(self.path()).unwrap()
    }

    fn check<A: Stored + Default>(&self) -> Result<(), String> {
        self.check_with::<A>([deposit(), json!("Audit")])
    }

    fn check_with<A: Stored + Default>(
        &self,
        commands: impl IntoIterator<Item = Value>,
    ) -> Result<(), String> {
        let before = fs::read(self.path()).ok();
        let checked = check_upgrades(self.path(), A::default(), commands.into_iter().map(typed));
        assert!(checked.is_ok() || fs::read(self.path()).ok() == before);
        checked.map_err(|error| format!("{error:?}"))
    }
}

#[track_caller]
fn assert_names(checked: Result<(), String>, field: &str, rule: &str) {
    let why = checked.unwrap_err();
    assert!(why.contains(field) && why.contains(rule), "{why}");
}

#[test]
fn the_file_is_readable_and_only_grows() {
    let file = File::of_first();
    let first = file.text();
    let other = json!({"Deposit": {"to": "bob", "amount": 7, "memo": ""}});
    file.check_with::<first::Bank>([other]).unwrap();
    assert_eq!(file.text(), first);

    let tip = json!({"Deposit": {"to": "bob", "amount": 7, "memo": "x".repeat(50), "tip": 1}});
    for _ in 0..2 {
        let commands = [deposit(), tip.clone()];
        (file.check_with::<command_field_hidden::Bank>(commands)).unwrap();
    }
    expect_test::expect![[r##"
        # Samples for `quorate_raft::check_upgrades`. Keep those of each released version as they are.

        version 1
        command {"Deposit": {"to": "ann", "amount": 100, "memo": "rent"}}
        response {"balance": 100, "is_late": false} hash 5afdcc3d40dc8f6f
        command "Audit"
        response {"balance": 0, "is_late": false} hash 4c47c89f61f81a7d
        state {"accounts": {"ann": 100}, "fee": 0}

        version 2
        command {"Deposit": {"to": "ann", "amount": 100, "memo": "rent"}}
        response {"balance": 100, "is_late": false} hash 5afdcc3d40dc8f6f
        command {
          "Deposit": {"to": "bob", "amount": 7, "memo": "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", "tip": 1}
        }
        response {"balance": 7, "is_late": false} hash 2cdbd5b11f216c28
        state {"accounts": {"ann": 100, "bob": 7}, "fee": 0}
    "##]].assert_eq(&file.text());
    assert!(file.text().starts_with(&first));

    fs::write(file.path(), file.text().replace('\n', "\r\n")).unwrap();
    file.check::<command_field_hidden::Bank>().unwrap();
    assert_names(file.check::<first::Bank>(), "version 2", "never falls");
    fs::write(file.path(), first.replace("\"memo\":", "\"memo\"")).unwrap();
    assert_names(file.check::<first::Bank>(), "samples.txt", "line 4");
}

#[test]
fn the_allowed_edits_pass_twice() {
    for check in [
        File::check::<reordered::Bank>,
        File::check::<widened::Bank>,
        File::check::<command_field_hidden::Bank>,
        File::check::<state_field_added::Bank>,
        File::check::<state_field_added_in_2::Bank>,
        File::check::<receipt_field_added_in_2::Bank>,
    ] {
        let file = File::of_first();
        check(&file).unwrap();
        let saved = file.text();
        check(&file).unwrap();
        assert_eq!(file.text(), saved);
    }
}

#[test]
fn each_forbidden_edit_is_named_with_its_rule() {
    let file = File::of_first();
    for (checked, field, rule) in [
        (
            file.check::<command_field_added::Bank>(),
            "adds `Deposit.tip`",
            "skip_serializing_if",
        ),
        (
            file.check::<command_field_removed::Bank>(),
            "unknown field `Deposit.memo`",
            "Never remove or rename",
        ),
        (
            file.check_with::<variant_removed::Bank>([deposit()]),
            "unknown variant `Audit`",
            "Never remove or rename",
        ),
        (
            file.check::<variant_aliased::Bank>(),
            r#"from "Audit" to "Review""#,
            "Never rename a variant",
        ),
        (
            file.check::<state_field_removed::Bank>(),
            "unknown field `fee`",
            "Never remove or rename",
        ),
        (
            file.check::<state_field_aliased::Bank>(),
            "no longer writes `accounts`, but writes `balances`",
            "not even with `alias`",
        ),
        (
            file.check::<receipt_field_added::Bank>(),
            "adds `bonus`",
            "`App::Response` needs a new `App::VERSION`",
        ),
        (
            file.check::<receipt_field_optional::Bank>(),
            r#"a type in {"balance": 100"#,
            "`App::Response` needs a new `App::VERSION`",
        ),
        (
            file.check::<receipt_field_removed::Bank>(),
            "no longer writes `is_late`",
            "Never remove",
        ),
    ] {
        assert_names(checked, field, rule);
    }
}

#[test]
fn a_new_command_needs_a_version_or_an_old_sample() {
    let file = File::of_first();
    let rule = "`App::since` must return";
    let close = || [json!("Close")];
    let forgotten_version = file.check_with::<widened::Bank>(close());
    assert_names(forgotten_version, "`Close`", rule);
    let forgotten_since = file.check_with::<command_field_hidden::Bank>(close());
    assert_names(forgotten_since.clone(), "`Close`", rule);

    let advice = forgotten_since.unwrap_err();
    let (_, line) = advice.rsplit_once("of the file: ").unwrap();
    fs::write(file.path(), file.text() + line).unwrap();
    (file.check_with::<command_field_hidden::Bank>(close())).unwrap();
}

#[test]
fn a_field_that_the_state_got_within_a_version_must_stay() {
    let file = File::of_first();
    file.check::<state_field_added::Bank>().unwrap();
    let checked = file.check::<receipt_field_added_in_2::Bank>();
    assert_names(checked, "unknown field `limit`", "Never remove");
}

#[test]
fn a_state_that_comes_back_changed_after_any_command_is_named() {
    let commands = || [json!(5), json!(0), json!(5)];
    let checked = File::new().check_with::<Wallet<true>>(commands());
    assert_names(checked, "at command 2", "`balance` is left out");
    (File::new().check_with::<Wallet<true, true>>(commands())).unwrap();
    let checked = File::new().check_with::<Wallet<false>>([]);
    assert_names(checked, "samples.txt", "at least one command");
}

#[test]
fn unordered_collections_floats_and_caches_raise_no_alarm() {
    #[derive(Clone, Deserialize, Eq, Hash, PartialEq, Serialize)]
    struct Key {
        number: u8,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        even: Option<u8>,
    }

    #[derive(Default, Deserialize, Serialize)]
    struct Mixed {
        set: HashSet<Key>,
        map: HashMap<Key, (f32, f64)>,
        names: HashMap<String, Option<Option<std::net::IpAddr>>>,
        #[serde(skip)]
        cache: usize,
    }

    impl App for Mixed {
        type Command = (u8, Option<Option<u8>>);
        type Response = HashSet<Key>;

        fn apply(&mut self, (number, _): Self::Command) -> Result<HashSet<Key>, StoreError> {
            let even = number.is_multiple_of(2).then_some(number);
            let key = Key { number, even };
            self.set.insert(key.clone());
            self.map.insert(key, (0.1, f64::NAN));
            let address = even.map(|it| [it; 4].into());
            self.names.insert(number.to_string(), Some(address));
            self.cache += 1;
            Ok(self.set.clone())
        }
    }

    let file = File::new();
    let check = || {
        let commands = (0..8).map(|number| (number, Some(None)));
        check_upgrades(file.path(), Mixed::default(), commands).unwrap();
        file.text()
    };
    let saved = check();
    assert!(
        saved.contains("command extended [0, Some(null)]"),
        "{saved}"
    );
    assert_eq!(check(), saved);
}
