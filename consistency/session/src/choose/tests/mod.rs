mod decisions;
mod ledger;
mod sla;
