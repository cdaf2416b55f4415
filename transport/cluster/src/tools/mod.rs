//! The demo, the simulations and the checks. The server and the commands use none of them.

pub mod check;
pub mod demo;
pub mod replay;
pub mod sim;

mod html;
