//! From the bytes of a file or pipe to batches of records.
//!
//! [`source`] opens the input, [`encoding`] converts it to UTF-8, [`split`] divides it into pieces,
//! [`record`] makes records of them, [`batches`] groups the records. [`ambiguous`] refuses what may
//! mean something else, such as a [`compressed`] file.
//!
//! JSON is divided by [`values`] and parsed by [`json`] or [`document`]. The gateway uses them too.
//! [`csv`] is converted to JSON first.
//!
//! All but `source` are pure functions of a [`std::io::Read`]: the same bytes with the same settings
//! give the same batches. An interrupted `quorate append` can be resumed because batch number n always
//! has the same content.

pub mod ambiguous;
pub mod batches;
pub mod compressed;
pub mod csv;
pub mod document;
pub mod encoding;
pub mod json;
pub mod record;
pub mod source;
pub mod split;
pub mod values;
