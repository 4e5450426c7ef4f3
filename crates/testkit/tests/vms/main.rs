//! The longer tests of virtual machines: `make test WHAT=vms`.

mod apps;
mod builds;
mod compose;
mod conventions;
mod disks;
mod endings;
mod entrance;
mod failover;
mod folders;
mod host;
mod images;
mod inputs;
mod jobs;
mod kernels;
mod moves;
mod network;
mod programs;
mod replicated;
mod roles;
mod rounds;
mod services;
mod sleep;
mod systemd;
mod systems;
mod templates;
mod witness;
