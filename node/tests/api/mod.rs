//! The admin API's contract with clients, over real gRPC against a real single-node Raft. The tests set the view of the
//! nodes, which the leader's coordinator publishes in a real cluster.

mod access;
mod cluster;
mod connectors;
mod kit;
mod limits;
mod listener;
mod moves;
mod page;
mod rest;
mod round_trip;
mod tap;
