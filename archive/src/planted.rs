//! Faults that tests switch on, to prove that their checks find them. Only builds with the feature
//! `planted` contain them, and only the program `quorate-planted` switches one on.

#[cfg(feature = "planted")]
static PLANTED: std::sync::OnceLock<String> = std::sync::OnceLock::new();

/// Switches this fault on for the rest of the process. Only the first call counts.
#[cfg(feature = "planted")]
pub fn plant(fault: String) {
    PLANTED.get_or_init(|| fault);
}

/// Whether this fault is switched on.
#[cfg(feature = "planted")]
#[must_use]
pub fn is(fault: &str) -> bool {
    PLANTED.get().is_some_and(|planted| planted == fault)
}

/// Always false: this build has no planted faults.
#[cfg(not(feature = "planted"))]
#[must_use]
#[inline]
pub const fn is(_fault: &str) -> bool {
    false
}
