//! Tokens and ids that callers store and pass back.

use std::{fmt, str::FromStr};

use bytes::Bytes;

/// A point in the history of a group of logs. Every append and every read returns one. Pass it to a
/// later read ([`Consistency::at_least`](crate::Consistency::at_least)), and the answer includes
/// everything up to that point, whichever replica answers.
///
/// The content is opaque. To store a position or to send it to another process, use its text form
/// (hex):
///
/// ```
/// # use quorate_client::Position;
/// # fn store(position: Position) -> Result<(), quorate_client::NotHex> {
/// let text = position.to_string();
/// let same: Position = text.parse()?;
/// # assert_eq!(same, position);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Position(Bytes);

impl Position {
    /// Creates a position from the bytes that [`Position::as_bytes`] returned. Nodes check them
    /// when a read uses the position.
    #[must_use]
    pub fn from_bytes(token: Bytes) -> Self {
        Self(token)
    }

    /// The id of the cluster that made it, which follows the token's version.
    pub(crate) fn cluster(&self) -> Option<[u8; 16]> {
        self.0.strip_prefix(&[1_u8])?.first_chunk().copied()
    }

    /// Returns the position as bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hex(&self.0, f)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Position({self})")
    }
}

impl FromStr for Position {
    type Err = NotHex;

    fn from_str(text: &str) -> Result<Self, NotHex> {
        Ok(Self(from_hex(text)?.into()))
    }
}

/// The identity of one writer of one log: 16 bytes. Together with the sequence of a batch, it lets
/// the log recognise a repeated append. Its text form is hex.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ProducerId(pub [u8; 16]);

impl ProducerId {
    /// Creates a new random id.
    #[must_use]
    pub fn random() -> Self {
        Self(*uuid::Uuid::new_v4().as_bytes())
    }
}

impl fmt::Display for ProducerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hex(&self.0, f)
    }
}

impl fmt::Debug for ProducerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProducerId({self})")
    }
}

impl FromStr for ProducerId {
    type Err = NotHex;

    /// Parses 32 hex digits, with or without the hyphens of a UUID.
    fn from_str(text: &str) -> Result<Self, NotHex> {
        let bytes = from_hex(&text.replace('-', ""))?;
        bytes.try_into().map(Self).map_err(|_| NotHex)
    }
}

/// The text is not the hex form of a [`Position`] or a [`ProducerId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the hex form of a token or an id")]
pub struct NotHex;

fn hex(bytes: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    bytes.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
}

fn from_hex(text: &str) -> Result<Vec<u8>, NotHex> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return Err(NotHex) };
    let digit = |c: u8| char::from(c).to_digit(16).ok_or(NotHex);
    let byte = |[high, low]: &[u8; 2]| Ok((digit(*high)? * 16 + digit(*low)?) as u8);
    pairs.iter().map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_forms_come_back() {
        let position = Position::from_bytes(Bytes::from_static(&[0, 1, 0xab, 0xff]));
        assert_eq!(position.to_string(), "0001abff");
        assert_eq!("0001abff".parse(), Ok(position.clone()));
        assert_eq!("0001ABFF".parse(), Ok(position));
        let id = ProducerId::random();
        assert_eq!(id.to_string().parse(), Ok(id));
        let uuid = "67e55044-10b1-426f-9247-bb680e5fe0c8";
        let id: ProducerId = uuid.parse().unwrap();
        assert_eq!(id.to_string(), uuid.replace('-', ""));
    }

    #[test]
    fn other_texts_are_refused() {
        for bad in ["0", "0g", "é0", "+1"] {
            assert_eq!(bad.parse::<Position>(), Err(NotHex), "{bad}");
        }
        for bad in ["", "00", "zz", &"0".repeat(31), &"0".repeat(34)] {
            assert_eq!(bad.parse::<ProducerId>(), Err(NotHex), "{bad}");
        }
    }
}
