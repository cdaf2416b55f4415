//! Bugs of lock services.

mod delays;
mod grants;
mod queues;
mod sessions;
