package quorate_test

import (
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"quorate/quorateadminv1"
	"quorate/quoratev1"
)

func TestGeneratedCodeIsThatOfTheProtocol(t *testing.T) {
	protoc, err := exec.LookPath("protoc")
	if err != nil {
		t.Skip(err)
	}
	described, err := exec.Command(protoc, "--proto_path=../../proto/proto", "--descriptor_set_out=/dev/stdout",
		"quorate/v1/log.proto", "quorate/v1/topic.proto", "quorate/admin/v1/admin.proto").Output()
	check(t, err)
	var set descriptorpb.FileDescriptorSet
	check(t, proto.Unmarshal(described, &set))
	files, err := protodesc.NewFiles(&set)
	check(t, err)
	for _, generated := range []protoreflect.FileDescriptor{
		quoratev1.File_quorate_v1_log_proto, quoratev1.File_quorate_v1_topic_proto,
		quorateadminv1.File_quorate_admin_v1_admin_proto,
	} {
		current, err := files.FindFileByPath(generated.Path())
		check(t, err)
		if !proto.Equal(protodesc.ToFileDescriptorProto(current), protodesc.ToFileDescriptorProto(generated)) {
			t.Errorf("%s has changed: run client/go/generate.sh", generated.Path())
		}
	}
}

// A program with its own stubs of the same files would panic at its start.
func TestStubsLeaveTheGlobalRegistriesAlone(t *testing.T) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		if strings.HasPrefix(file.Path(), "quorate/") {
			t.Errorf("%s is registered", file.Path())
		}
	}
	for message := range protoregistry.GlobalTypes.RangeMessages {
		if name := message.Descriptor().FullName(); strings.HasPrefix(string(name), "quorate.") {
			t.Errorf("%s is registered", name)
		}
	}
}
