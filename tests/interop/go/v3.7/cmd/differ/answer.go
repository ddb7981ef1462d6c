package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	_ "go.etcd.io/etcd/api/v3/etcdserverpb" // registers the methods
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

const (
	callTimeout = 30 * time.Second
	// shownBytes is how much of one message a report shows.
	shownBytes = 3000
)

// method is the full name of a call of the API, as its protocol files have it.
type method string

const (
	kvRange   method = "etcdserverpb.KV.Range"
	kvPut     method = "etcdserverpb.KV.Put"
	kvDelete  method = "etcdserverpb.KV.DeleteRange"
	kvTxn     method = "etcdserverpb.KV.Txn"
	kvCompact method = "etcdserverpb.KV.Compact"

	maintenanceStatus     method = "etcdserverpb.Maintenance.Status"
	maintenanceAlarm      method = "etcdserverpb.Maintenance.Alarm"
	maintenanceHashKV     method = "etcdserverpb.Maintenance.HashKV"
	maintenanceMoveLeader method = "etcdserverpb.Maintenance.MoveLeader"

	clusterMemberList    method = "etcdserverpb.Cluster.MemberList"
	clusterMemberAdd     method = "etcdserverpb.Cluster.MemberAdd"
	clusterMemberUpdate  method = "etcdserverpb.Cluster.MemberUpdate"
	clusterMemberRemove  method = "etcdserverpb.Cluster.MemberRemove"
	clusterMemberPromote method = "etcdserverpb.Cluster.MemberPromote"
)

// descriptor is what the protocol files say about the method.
func (m method) descriptor() protoreflect.MethodDescriptor {
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(m))
	if err != nil {
		panic(err) // a name above is wrong
	}
	return found.(protoreflect.MethodDescriptor)
}

func (m method) newAnswer() proto.Message {
	found, err := protoregistry.GlobalTypes.FindMessageByName(m.descriptor().Output().FullName())
	if err != nil {
		panic(err)
	}
	return found.New().Interface()
}

// path is where the method is served: /package.Service/Method.
func (m method) path() string {
	name := protoreflect.FullName(m)
	return fmt.Sprintf("/%s/%s", name.Parent(), name.Name())
}

// call is a request on its way to both members.
type call struct {
	method  method
	request proto.Message
}

func (c call) String() string {
	return fmt.Sprintf("%s {%s}", protoreflect.FullName(c.method).Name(), shown(c.request))
}

// answer is what came back: the bytes of each message, and the status.
type answer struct {
	messages [][]byte
	code     codes.Code
	text     string
}

func (a *answer) equals(b *answer) bool {
	if a.code != b.code || a.text != b.text || len(a.messages) != len(b.messages) {
		return false
	}
	for index, message := range a.messages {
		if !bytes.Equal(message, b.messages[index]) {
			return false
		}
	}
	return true
}

// decoded returns the messages as values of the method's type.
func (a *answer) decoded(m method) ([]proto.Message, error) {
	var messages []proto.Message
	for _, encoded := range a.messages {
		message := m.newAnswer()
		if err := proto.Unmarshal(encoded, message); err != nil {
			return nil, err
		}
		messages = append(messages, message)
	}
	return messages, nil
}

// ask sends request, which is encoded already, and collects everything that is answered.
func (m *member) ask(method method, request []byte) *answer {
	return m.askWith(context.Background(), method, request)
}

// askWith is ask with the metadata of ctx.
func (m *member) askWith(ctx context.Context, method method, request []byte) *answer {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	messages, err := m.exchange(ctx, method, request)
	state := status.Convert(err)
	return &answer{messages: messages, code: state.Code(), text: state.Message()}
}

func (m *member) exchange(ctx context.Context, method method, request []byte) ([][]byte, error) {
	if !method.descriptor().IsStreamingServer() {
		var response encodedMessage
		if err := m.connection.Invoke(ctx, method.path(), encodedMessage{request}, &response, asBytes); err != nil {
			return nil, err
		}
		return [][]byte{response.bytes}, nil
	}
	stream, err := m.connection.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method.path(), asBytes)
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(encodedMessage{request}); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := stream.CloseSend(); err != nil {
		return nil, err
	}
	var messages [][]byte
	for {
		var message encodedMessage
		if err := stream.RecvMsg(&message); errors.Is(err, io.EOF) {
			return messages, nil
		} else if err != nil {
			return messages, err
		}
		messages = append(messages, message.bytes)
	}
}

// encodedMessage is a message that was encoded before, or is not to be decoded yet.
type encodedMessage struct{ bytes []byte }

var asBytes = grpc.ForceCodec(bytesCodec{})

type bytesCodec struct{}

func (bytesCodec) Marshal(message any) ([]byte, error) { return message.(encodedMessage).bytes, nil }
func (bytesCodec) Unmarshal(data []byte, message any) error {
	message.(*encodedMessage).bytes = bytes.Clone(data)
	return nil
}
func (bytesCodec) Name() string { return "proto" }

// longValue matches what scripts have for one.
var longValue = regexp.MustCompile("v{20,}")

// shown is the message as text on one line, cut if it is long.
func shown(message proto.Message) string {
	text := prototext.MarshalOptions{}.Format(message)
	// The library puts one or two spaces between fields, so that nobody relies on it.
	text = strings.ReplaceAll(text, "  ", " ")
	text = longValue.ReplaceAllStringFunc(text, func(value string) string { return fmt.Sprintf("v*%d", len(value)) })
	if len(text) > shownBytes {
		return fmt.Sprintf("%s... (%d bytes of text)", text[:shownBytes], len(text))
	}
	return text
}

func (a *answer) shown(m method) string {
	if a.code != codes.OK {
		return fmt.Sprintf("%s %q", a.code, a.text)
	}
	messages, err := a.decoded(m)
	if err != nil {
		return err.Error()
	}
	var texts []string
	for _, message := range messages {
		texts = append(texts, shown(message))
	}
	return strings.Join(texts, "\n")
}
