//! Properties of the state machine for random streams of commands, and of all decoders for random
//! damage.

mod access;
mod cursors;
mod damage;
mod divergence;
mod escalation;
mod model;
mod packings;
mod reads;
mod replicas;
mod retention;
mod stream;
mod truth;
