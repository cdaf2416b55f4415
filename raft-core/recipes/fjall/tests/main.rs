//! The tests of the recipe, as one program.

mod cluster;
mod damage;
mod gigabyte;
mod load;
mod store;
