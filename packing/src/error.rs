//! Why bytes can't be unpacked.

/// Why bytes can't be unpacked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnpackError {
    /// The number of the packing is not one of [`Packing`](crate::Packing).
    #[error("packing {0} is unknown")]
    UnknownPacking(i32),
    /// The bytes don't have the checksum that came with them.
    #[error("the batch was damaged: its checksum does not match")]
    Checksum,
    /// The output exceeds its stated size, or the largest one.
    #[error("the batch has more than {limit} bytes when decompressed")]
    TooLarge { limit: usize },
    /// The output is shorter than stated.
    #[error("the batch has {actual} bytes when decompressed, not {stated} as stated")]
    WrongSize { stated: usize, actual: usize },
    /// Limits count plain bytes, so they would not bound this batch.
    #[error("the packed batch has {packed} bytes, more than the {plain} of the plain one")]
    LargerThanPlain { packed: usize, plain: usize },
    /// The compressed data is invalid.
    #[error("the batch can't be decompressed: {0}")]
    Damaged(String),
    /// Some readers would refuse the batch, or find other records in it.
    #[error("the batch is not in the form that all readers accept: {0}")]
    Irregular(&'static str),
    /// A Kafka batch has another format than 2.
    #[error("records in message format {0} are not supported")]
    UnknownFormat(u8),
    /// A Kafka batch names a codec that Kafka doesn't have.
    #[error("the batch's compression is unknown")]
    UnknownCodec,
    /// The header or a record of a Kafka batch is invalid.
    #[error("{0}")]
    Malformed(String),
}

pub(crate) fn damaged(why: impl ToString) -> UnpackError {
    UnpackError::Damaged(why.to_string())
}

pub(crate) fn truncated() -> UnpackError {
    damaged("it ends too early")
}

/// Fails with [`UnpackError::Irregular`] unless the `rule` is `followed`.
pub(crate) fn require(followed: bool, rule: &'static str) -> Result<(), UnpackError> {
    if followed { Ok(()) } else { Err(UnpackError::Irregular(rule)) }
}
