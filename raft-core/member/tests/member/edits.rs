//! A bank, with the edits that users make between two releases.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

pub(super) fn deposit() -> Value {
    json!({"Deposit": {"to": "ann", "amount": 100, "memo": "rent"}})
}

pub(super) fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Orders {
    Deposit {
        to: String,
        amount: u32,
        memo: String,
    },
    Audit,
}

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Receipt {
    balance: u64,
    is_late: bool,
}

type Accounts = BTreeMap<String, u64>;

/// Each edit has the types above, unless it declares its own.
macro_rules! edits {
    ($($name:ident: $version:literal, { $($state:tt)* } $(, since $since:expr)? => { $($types:item)* })*) => {$(
        pub(super) mod $name {
            use super::*;

            #[derive(Default, Deserialize, Serialize)]
            #[serde(default)]
            pub(crate) struct Bank { $($state)* }

            $(#[derive(Deserialize, Serialize)] $types)*

            impl App for Bank {
                type Command = Orders;
                type Response = Receipt;
                const VERSION: u32 = $version;

                fn since(_command: &Orders) -> u32 {
                    1 $(+ u32::from($since(_command)))?
                }

                #[allow(irrefutable_let_patterns, clippy::useless_conversion)]
                fn apply(&mut self, command: Orders) -> Result<Receipt, StoreError> {
                    let mut balance = 0;
                    if let Orders::Deposit { to, amount, .. } = command {
                        let account = self.accounts.entry(to).or_default();
                        *account += u64::from(amount);
                        balance = *account;
                    }
                    Ok(typed(json!({"balance": balance, "is_late": false})))
                }
            }
        }
    )*};
}

edits! {
    first: 1, { accounts: Accounts, fee: u32 } => {}
    reordered: 1, { fee: u32, accounts: Accounts } => {
        pub(crate) enum Orders { Audit, Deposit { memo: String, amount: u32, to: String } }
        pub(crate) struct Receipt { is_late: bool, balance: u64 }
    }
    widened: 1, { accounts: Accounts, fee: u64 } => {
        pub(crate) enum Orders {
            Close,
            Deposit { to: String, amount: u64, memo: Option<String> },
            Audit,
        }
    }
    command_field_added: 2, { accounts: Accounts, fee: u32 } => {
        pub(crate) enum Orders {
            Deposit { to: String, amount: u32, memo: String, #[serde(default)] tip: u32 },
            Audit,
        }
    }
    command_field_hidden: 2, { accounts: Accounts, fee: u32 },
        since |it: &Orders| matches!(it, Orders::Deposit { tip: Some(_), .. }) => {
        pub(crate) enum Orders {
            Deposit {
                to: String,
                amount: u32,
                memo: String,
                #[serde(default, skip_serializing_if = "Option::is_none")]
                tip: Option<u32>,
            },
            Audit,
            Close,
        }
    }
    command_field_removed: 2, { accounts: Accounts, fee: u32 } => {
        pub(crate) enum Orders { Deposit { to: String, amount: u32 }, Audit }
    }
    variant_removed: 2, { accounts: Accounts, fee: u32 } => {
        pub(crate) enum Orders { Deposit { to: String, amount: u32, memo: String } }
    }
    variant_aliased: 2, { accounts: Accounts, fee: u32 } => {
        pub(crate) enum Orders {
            Deposit { to: String, amount: u32, memo: String },
            #[serde(alias = "Audit")]
            Review,
        }
    }
    state_field_added: 1, { accounts: Accounts, fee: u32, limit: u32 } => {}
    state_field_added_in_2: 2, { accounts: Accounts, fee: u32, limit: u32 } => {}
    state_field_removed: 2, { accounts: Accounts } => {}
    state_field_aliased: 2, {
        #[serde(rename = "balances", alias = "accounts")]
        accounts: Accounts,
        fee: u32,
    } => {}
    receipt_field_added: 1, { accounts: Accounts, fee: u32 } => {
        pub(crate) struct Receipt { balance: u64, is_late: bool, #[serde(default)] bonus: u32 }
    }
    receipt_field_added_in_2: 2, { accounts: Accounts, fee: u32 } => {
        pub(crate) struct Receipt { balance: u64, is_late: bool, #[serde(default)] bonus: u32 }
    }
    receipt_field_optional: 1, { accounts: Accounts, fee: u32 } => {
        pub(crate) struct Receipt { balance: Option<u64>, is_late: bool }
    }
    receipt_field_removed: 2, { accounts: Accounts, fee: u32 } => {
        pub(crate) struct Receipt { balance: u64 }
    }
}

/// With `IS_LOSSY`, a balance of 0 comes back as 100.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Wallet<const IS_LOSSY: bool, const ON_PURPOSE: bool = false> {
    #[serde(default = "hundred", skip_serializing_if = "is_lost::<IS_LOSSY>")]
    pub(super) balance: Option<u64>,
}

#[allow(
    clippy::unnecessary_wraps,
    reason = "serde needs the type of the field"
)]
const fn hundred() -> Option<u64> {
    Some(100)
}

#[allow(clippy::ref_option, reason = "serde passes a reference")]
fn is_lost<const IS_LOSSY: bool>(balance: &Option<u64>) -> bool {
    IS_LOSSY && *balance == Some(0)
}

impl<const IS_LOSSY: bool, const ON_PURPOSE: bool> App for Wallet<IS_LOSSY, ON_PURPOSE> {
    type Command = u64;
    type Response = ();
    const SNAPSHOTS_MAY_CHANGE_STATE: bool = ON_PURPOSE;

    fn apply(&mut self, balance: u64) -> Result<(), StoreError> {
        self.balance = Some(balance);
        Ok(())
    }
}
