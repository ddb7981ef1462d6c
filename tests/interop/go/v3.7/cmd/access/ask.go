package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	_ "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	_ "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// timeout of a call; none should take so long.
const timeout = 5 * time.Second

// pair is both servers, with the same in them.
type pair struct{ ours, theirs *server }

// server is one of the two.
type server struct {
	endpoint string
	isGo     bool
	grpc     *grpc.ClientConn
	// token is what the present somebody shows here.
	token string
	// administrator is the token of root.
	administrator string
}

func connect(ours, theirs string) (*pair, error) {
	var found [2]*server
	for i, endpoint := range []string{ours, theirs} {
		connection, err := grpc.NewClient("passthrough:///"+endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		found[i] = &server{endpoint: endpoint, isGo: i == 1, grpc: connection}
	}
	return &pair{found[0], found[1]}, nil
}

func (s *server) authenticate(name, password string) (string, error) {
	answer, err := s.invoke(context.Background(), "", &pb.AuthenticateRequest{Name: name, Password: password})
	if err != nil {
		return "", err
	}
	return answer.(*pb.AuthenticateResponse).Token, nil
}

// invoke makes the unary call that takes such a request.
func (s *server) invoke(ctx context.Context, token string, request proto.Message) (proto.Message, error) {
	method := methodOf(request)
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	answer := newAnswer(method)
	return answer, s.grpc.Invoke(ctx, path(method), request, answer)
}

// methodOf finds the method by its request; all of etcd's have one of their own.
func methodOf(request proto.Message) protoreflect.MethodDescriptor {
	wanted := request.ProtoReflect().Descriptor().FullName()
	var found protoreflect.MethodDescriptor
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				// RangeStream takes what Range takes.
				if m := methods.Get(j); m.Input().FullName() == wanted && m.Name() != "RangeStream" && m.Name() != "Observe" {
					found = m
				}
			}
		}
		return found == nil
	})
	if found == nil {
		panic(fmt.Sprintf("no method takes a %s", wanted))
	}
	return found
}

func path(method protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
}

func newAnswer(method protoreflect.MethodDescriptor) proto.Message {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(method.Output().FullName())
	if err != nil {
		panic(err)
	}
	return kind.New().Interface()
}

// answer is what is compared.
type answer struct {
	text      string
	isRefused bool
}

// way is a way to a server.
type way struct {
	name string
	ask  func(*server, identity, call) answer
}

var (
	byGRPC      = way{"gRPC", askByGRPC}
	byJSON      = way{"JSON", askByJSON}
	byWebsocket = way{"websocket", askByWebsocket}
)

func askByGRPC(s *server, who identity, c call) answer {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if s.token != "" || who.isBearer {
		name, value := "token", s.token
		if who.isBearer {
			name, value = "authorization", "Bearer "+s.token
		}
		ctx = metadata.AppendToOutgoingContext(ctx, name, value)
	}
	response := newAnswer(c.method)
	var err error
	if c.method.IsStreamingServer() || c.method.IsStreamingClient() {
		err = first(ctx, s, c, response)
	} else {
		err = s.grpc.Invoke(ctx, path(c.method), c.request, response)
	}
	if err != nil {
		return answer{fmt.Sprintf("%s: %s", status.Code(err), status.Convert(err).Message()), true}
	}
	text, err := protojson.Marshal(response)
	if err != nil {
		panic(err)
	}
	return answer{c.comparable(text), false}
}

// first gets the first answer of a stream.
func first(ctx context.Context, s *server, c call, response proto.Message) error {
	stream, err := s.grpc.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, path(c.method))
	if err != nil {
		return err
	}
	if err := stream.SendMsg(c.request); err != nil && err != io.EOF {
		return err
	}
	if !c.method.IsStreamingClient() {
		_ = stream.CloseSend()
	}
	return stream.RecvMsg(response)
}

func (s *server) authorization(who identity) http.Header {
	header := http.Header{}
	if who.isBearer {
		header.Set("Authorization", "Bearer "+s.token)
	} else if s.token != "" {
		header.Set("Authorization", s.token)
	}
	return header
}

func askByJSON(s *server, who identity, c call) answer {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "POST", "http://"+s.endpoint+c.json, strings.NewReader(c.body()))
	if err != nil {
		panic(err)
	}
	request.Header = s.authorization(who)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return answer{err.Error(), true}
	}
	defer response.Body.Close()
	var body json.RawMessage // the first, if there are several
	if err := json.NewDecoder(response.Body).Decode(&body); err != nil {
		return answer{fmt.Sprintf("%d, %v", response.StatusCode, err), true}
	}
	return answer{fmt.Sprintf("%d %s", response.StatusCode, c.comparable(s.withOldErrorFields(body))), response.StatusCode != http.StatusOK}
}

// httpStatuses are those of the gRPC codes with which streams fail here.
var httpStatuses = map[float64]int{2: 500, 3: 400, 5: 404, 7: 403, 9: 400, 16: 401}

// withOldErrorFields adds to a JSON error of Go etcd the fields of 3.5, which oxetcd must have at every cluster version.
func (s *server) withOldErrorFields(text []byte) []byte {
	var object map[string]any
	if !s.isGo || json.Unmarshal(text, &object) != nil {
		return text
	}
	if inner, isStream := object["error"].(map[string]any); isStream {
		status := httpStatuses[inner["code"].(float64)]
		inner["grpc_code"], inner["http_code"], inner["http_status"] = inner["code"], status, http.StatusText(status)
	} else if object["code"] != nil {
		object["error"] = object["message"]
	}
	text, err := json.Marshal(object)
	if err != nil {
		panic(err)
	}
	return text
}

func askByWebsocket(s *server, _ identity, c call) answer {
	dialer := websocket.Dialer{HandshakeTimeout: timeout}
	if s.token != "" {
		dialer.Subprotocols = []string{"Bearer", s.token}
	}
	socket, _, err := dialer.Dial("ws://"+s.endpoint+c.json, nil)
	if err != nil {
		return answer{err.Error(), true}
	}
	defer socket.Close()
	_ = socket.SetReadDeadline(time.Now().Add(timeout))
	if err := socket.WriteMessage(websocket.TextMessage, []byte(c.body())); err != nil {
		return answer{err.Error(), true}
	}
	_, message, err := socket.ReadMessage()
	if err != nil {
		return answer{err.Error(), true}
	}
	return answer{c.comparable(s.withOldErrorFields(message)), strings.Contains(string(message), `"error"`)}
}
