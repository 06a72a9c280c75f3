//! The language of the golden scripts. Below each line of a script is what it printed, on lines
//! that begin with `> `.
//!
//! ```text
//! # a comment
//! time 1000 | time +24h | time -5      the leader's clock for the entries that follow, milliseconds
//! term 2                               their term
//! led 1000 | led +24h | led -          the leader's tenure, which makes them entries of the second
//!                                      version; or none
//! COMMAND [; COMMAND]...               one entry
//! blank | membership WORD | raw HEX    other entries
//! for A..B: COMMAND                    an entry for each number, which replaces every $
//! logs | log NAME | read NAME A..B | find NAME MS | group | digest | marks | rows | term-of INDEX
//! set NAME FIELD=N... | set group FIELD=N... | set NAME producer=P next=N     rewrites stored rows
//! ```
//!
//! Commands:
//!
//! ```text
//! create NAME [absent] [level=LEVEL] [schedule]
//! later NAME ID MS            puts a row with this delay
//! expire NAME
//! delete NAME [inc=I]
//! trim NAME OFFSET [inc=I]
//! level NAME LEVEL [inc=I]    LEVEL is none, linearizable, eventual, or a bound in milliseconds
//! fence NAME [min=N] [inc=I]
//! mark
//! append NAME RECORD... [offset=N] [epoch=N] [from=PRODUCER:N] [inc=I] [count=N] [+ NAME ...]
//! raise LEVEL                 the group's format level
//! end NAME PRODUCER [inc=I]   forget a producer
//! as PRINCIPAL COMMAND        another command, on behalf of a principal
//! access REVISION [open] [copy=REVISION] [audit=TEXT] [NAME:ACTION,ACTION@LOGS | NAME:gone]...
//!                             change principals; `open`: without one, everything stays allowed
//! damaged COMMAND | future COMMAND     the same with a broken last byte, or of an unknown kind
//! ```
//!
//! An entry that only a later build can apply stops the replica, and nothing of it is recorded.
//!
//! An incarnation is written as the index of its entry, a dot, and the position in it.

mod parse;
mod run;
mod show;

pub use self::run::Runner;
