//! A key-value view of logs that are written at several sites.
//!
//! Each site appends to its own log, such as `eu/{carts}`, and mirrors those of the others. A [`View`] follows all of
//! them into memory. A write replaces the versions of its key that its writer had seen. Concurrent versions remain as
//! [`Sibling`]s, so views with the same records are equal, in whatever order those arrived.
//!
//! ```no_run
//! # async fn shop(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
//! let carts = client.merged("{carts}", ["eu", "us"]).writing_at("eu").open().await?;
//! let seen = carts.get("ada")?;
//! println!("{:?}, at most {:?} old", seen.last(), seen.age());
//! carts.put("ada", "tea", &seen).await?;
//! # Ok(())
//! # }
//! ```
//!
//! | module | content |
//! |---|---|
//! | `context` | the header that names the versions which a write replaces |
//! | `state` | which versions remain, and their saved form; no I/O |
//! | `seen` | the versions of one key, and writes that replace them |
//! | `follow` | the tails, and the age that they prove |
//! | `rebuild` | a new state after a log has lost records |
//! | `view` | opening, reading and writing |

mod context;
mod follow;
mod rebuild;
mod seen;
mod state;
#[cfg(test)]
mod tests;
mod view;

pub use context::{CONTEXT_HEADER, MAX_SITES};
pub use seen::{Draft, Seen, Sibling};
pub use view::{Merged, View};
