//! The permissions that a request needs. Each service states them next to its RPCs. A request without
//! them can't be served, because no handler gets it. The exceptions are `Join` and `JoinByName`: a new
//! node has no principal, and the secret of its join token is checked instead, or its certificate
//! (`crate::api::join`).

use quorate_state_machine::access::Action;

/// An action, and the log that it concerns; `None`: the cluster.
pub type Need<'a> = (Action, Option<&'a str>);

/// A request that can be authorized.
pub trait Needs: Sync {
    /// Adds every permission that the caller needs. If there is none, any authenticated caller may
    /// send the request.
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>);

    /// An action that is also sufficient, on the same logs.
    fn instead(&self) -> Option<Action> {
        None
    }

    /// Whether any one of the permissions admits the request. Its handler or apply decides the rest.
    fn any_suffices(&self) -> bool {
        false
    }

    /// Whether it has the form of a step that publishes a decided commit, for which `delegate` is sufficient.
    fn publishes(&self) -> bool {
        false
    }

    /// The cursor that it creates, moves or deletes.
    fn cursor(&self) -> Option<&str> {
        None
    }

    /// Whether it is recorded in the audit log.
    fn is_audited(&self) -> bool {
        false
    }

    /// Whether a node may send it for a principal, although it is not only about logs. It must change nothing, or
    /// only what nodes may change anyway.
    fn is_relayed(&self) -> bool {
        self.only_reads() || self.is_forwarded()
    }

    /// Whether a node passes it on if its handler names another leader. It must not be about the node that is asked.
    fn is_forwarded(&self) -> bool {
        false
    }

    /// Whether it only shows what this node has.
    fn only_reads(&self) -> bool {
        false
    }
}

/// Implements [`Needs`] from rows of the form `Request => Action on log_field, flag;`. Without a log, the
/// action concerns the cluster. The flag is a method of [`Needs`] that returns `true`.
macro_rules! needs {
    ($($request:ty => $action:ident $(on $log:ident)? $(, $is:ident)?;)+) => {
        $(impl Needs for $request {
            fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
                needs.push((Action::$action, [$(Some(self.$log.as_str()),)? None][0]));
            }

            $(fn $is(&self) -> bool {
                true
            })?
        })+
    };
}
pub(in crate::api) use needs;
