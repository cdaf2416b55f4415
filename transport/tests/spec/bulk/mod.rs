//! Transfers arrive complete despite faults of networks, disks and processes, and invalid messages
//! do no harm.

mod bytes;
mod hostile;
mod pair;
mod properties;
mod transfer;
