//! Tests of the core alone and in small clusters, by subject.

mod admission;
mod bad_disks;
mod bounds;
mod clusters;
mod contract;
mod copies;
mod currency;
mod divergence;
mod edges;
mod explain;
mod forward;
mod leaving;
mod long_link;
mod membership;
mod paper;
mod recording;
mod recovery;
mod regression;
mod relay;
mod seats;
mod snapshots;
mod stamps;
mod transfer;
mod wire;
mod witness;
mod zones;
