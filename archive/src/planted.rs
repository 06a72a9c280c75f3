//! Faults that tests switch on, to prove that their checks find them. Only builds with the feature
//! `planted` contain them.

/// Whether the variable `QUORATE_PLANTED` names this fault.
#[cfg(feature = "planted")]
#[must_use]
pub fn is(fault: &str) -> bool {
    static PLANTED: std::sync::LazyLock<Option<String>> =
        std::sync::LazyLock::new(|| std::env::var("QUORATE_PLANTED").ok());
    PLANTED.as_deref() == Some(fault)
}

/// Always false: this build has no planted faults.
#[cfg(not(feature = "planted"))]
#[must_use]
#[inline]
pub const fn is(_fault: &str) -> bool {
    false
}
