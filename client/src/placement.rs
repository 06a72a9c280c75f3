//! The messages of [`Admin::placement`](crate::Admin::placement) and
//! [`Admin::change_placement`](crate::Admin::change_placement).

pub use quorate_proto::admin::v1::{
    GetPlacementResponse, GroupLoad, Move, MoveReason, MoveReplica, MoveStatus, NodeDuty, NodeLoad,
    PlacedGroup, PlacedNode, PlacedReplica, PlacementMap, SetDuty,
    change_placement_request::Change,
};
