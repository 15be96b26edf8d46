//! Other people's servers, read by a cluster of three nodes. Unlike the imitations in `venues`, they do not share our
//! assumptions. `./dev test full` installs them and runs these tests.

mod ethereum;
mod mosquitto;
mod nats;
mod programs;
mod publisher;
mod rabbitmq;
mod reader;
mod socket_io;
