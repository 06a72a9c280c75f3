// Package quorateadminv1 has the gRPC stubs of the administration API. [quorate.Client.Connection] returns a connection
// for them.
//
// The types are not in protobuf's global registry, so they can't conflict with other stubs of the same file.
package quorateadminv1
