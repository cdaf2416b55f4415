//! The eight fallacies of distributed computing, as Peter Deutsch and others at Sun listed them.

mod administrator;
mod bandwidth;
mod cost;
mod errands;
mod homogeneous;
mod latency;
mod reliable;
mod secure;
mod topology;

use super::Scene;

pub(super) const SCENES: [Scene; 8] = [
    reliable::SCENE,
    latency::SCENE,
    bandwidth::SCENE,
    secure::SCENE,
    topology::SCENE,
    administrator::SCENE,
    cost::SCENE,
    homogeneous::SCENE,
];
