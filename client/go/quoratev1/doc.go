// Package quoratev1 has the gRPC stubs of the client API. The comments in log.proto describe each call and field. Most
// programs need only package quorate; [quorate.Client.Connection] returns a connection for these stubs.
//
// The types are not in protobuf's global registry, so they can't conflict with other stubs of the same file. On a
// connection of your own, unpack an [ErrorDetail] with UnmarshalTo, because status.Details looks in that registry.
package quoratev1
