//! The placement map in the state of group 0.

use std::{io, sync::Arc};

use prost::Message;
use quorate_proto::admin::v1::PlacementMap;
use quorate_state_machine::store::Store;
use tokio::sync::watch;

use super::GroupState;

pub(super) fn read(store: &Store) -> io::Result<Option<Arc<PlacementMap>>> {
    let stored = store.view().map_err(io::Error::other)?.placement().map_err(io::Error::other)?;
    Ok(stored.map(PlacementMap::decode).transpose()?.map(Arc::new))
}

impl GroupState {
    /// The map that is applied; `None` without placement.
    #[must_use]
    pub fn placement(&self) -> Option<Arc<PlacementMap>> {
        self.placement.borrow().clone()
    }

    /// Follows [`Self::placement`].
    #[must_use]
    pub fn watch_placement(&self) -> watch::Receiver<Option<Arc<PlacementMap>>> {
        self.placement.subscribe()
    }

    /// Must be called after the share is published, which names the heir.
    pub(super) fn publish_placement(&self, map: Option<Arc<PlacementMap>>) {
        let Some(map) = map else { return };
        if let (Some(layout), Some(share)) = (self.layout.get(), self.share()) {
            layout.extend(map.group_count(), share.heir);
        }
        self.placement.send_replace(Some(map));
    }
}
