//! Two sites. The examples show what an application can rely on, each under a fault.

mod clients;
mod commands;
mod conflicts;
mod contact;
mod document;
mod ending;
mod feed;
mod fixture;
mod following;
mod handover;
mod library;
mod lineage;
mod payments;
mod placed;
mod profile;
mod rehearsals;
mod tables;
mod went_back;

pub use self::{
    fixture::{Runner, Site, block_on},
    lineage::saving,
    tables::TestTable,
};
