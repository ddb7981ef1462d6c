package main

import (
	"bytes"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// mixedDice draws a request for one member of a mixed cluster. Requests that crash Go members, or make them disagree with
// each other, go only to oxetcd, which must reject them or make them harmless.
type mixedDice struct {
	*dice
	minor  int
	member int
}

var mixedNames = []string{"a", "b", "c"}

func pick[T any](d mixedDice, items ...T) T { return items[d.IntN(len(items))] }

func authCall(name string, request proto.Message) call {
	return call{method("etcdserverpb.Auth." + name), request}
}

// mixedSetup gives each user a role of the same name and enables auth. No later request changes root.
func mixedSetup() (calls []call) {
	for _, name := range append([]string{rootUser}, mixedNames...) {
		calls = append(calls,
			authCall("UserAdd", &pb.AuthUserAddRequest{Name: name, Password: password}),
			authCall("RoleAdd", &pb.AuthRoleAddRequest{Name: name}),
			authCall("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	// One user may do nearly everything from the start.
	wide := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte{0}, RangeEnd: []byte{0xff, 'b'}}
	calls = append(calls, authCall("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: mixedNames[0], Perm: wide}))
	return append(calls, authCall("AuthEnable", &pb.AuthEnableRequest{}))
}

// name is that of a user or a role.
func (d mixedDice) name() string {
	switch {
	case d.oneIn(40):
		return ""
	case d.oneIn(5) && d.minor < 7 && d.member != oxetcd:
		return pick(d, notUTF8, "a"+notUTF8)
	}
	return pick(d, mixedNames...)
}

func (d mixedDice) newName() string {
	if d.member == oxetcd && d.oneIn(10) {
		return strings.Repeat("n", 32768+d.IntN(2))
	}
	return d.name()
}

// request returns a request and the user who sends it.
func (d mixedDice) request() (user string, request call) {
	user, admin := d.name(), rootUser
	if d.oneIn(6) {
		user, admin = admin, user
	}
	switch kind := d.IntN(100); {
	case kind < 16:
		request = call{kvPut, d.putRequest()}
	case kind < 24:
		key := d.key()
		request = call{kvDelete, &pb.DeleteRangeRequest{Key: key, RangeEnd: d.rangeEnd(key), PrevKv: d.oneIn(3)}}
	case kind < 54:
		request = call{kvTxn, d.txn()}
	case kind < 60:
		request = d.leaseWrite()
	case kind < 61:
		user, request = admin, call{kvCompact, &pb.CompactionRequest{Revision: d.revision()}}
	case kind < 69:
		user, request = admin, call{maintenanceAlarm, d.alarmChange()}
	case kind < 88:
		user, request = admin, d.permissionChange()
	default:
		user, request = admin, d.accountChange()
	}
	if d.member != oxetcd && d.oneIn(20) {
		// Go copies these into the entry: deeply nested groups and, in 3.7, a field with the wrong wire type.
		groups := slices.Concat(bytes.Repeat([]byte{0x7b}, 120), bytes.Repeat([]byte{0x7c}, 120))
		request.request.ProtoReflect().SetUnknown(pick(d, groups, []byte("\x0d1234")))
	}
	return user, request
}

func putOp(request *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

func rangeOp(request *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
}

func txnOf(operations ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: operations} }

func nest(request *pb.TxnRequest) *pb.TxnRequest {
	return txnOf(&pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: request}})
}

func (d mixedDice) txn() *pb.TxnRequest {
	request := d.txnRequest()
	if d.oneIn(2) { // few users may do all of a large one
		put := d.putRequest()
		put.Lease = pick(d, 0, d.lease())
		request = txnOf(putOp(put), rangeOp(d.rangeRequest()))
	}
	if !goCrashes.applies(d.member != oxetcd) {
		return request
	}
	dropSorts(request)
	if d.minor < 7 {
		request = nest(request) // see outerRangeIsIgnored
	}
	if d.oneIn(100) {
		for range 300 {
			request = nest(request)
		}
	}
	return request
}

// dropSorts is there because etcd 3.5 panics on an unknown sort target.
func dropSorts(request *pb.TxnRequest) {
	for _, operation := range slices.Concat(request.Success, request.Failure) {
		if read := operation.GetRequestRange(); read != nil {
			read.SortTarget = pb.RangeRequest_KEY
		} else if inner := operation.GetRequestTxn(); inner != nil {
			dropSorts(inner)
		}
	}
}

// alarmChange mostly clears an alarm, or few writes would be applied.
func (d mixedDice) alarmChange() *pb.AlarmRequest {
	request := &pb.AlarmRequest{
		Action:   pb.AlarmRequest_DEACTIVATE,
		MemberID: uint64(d.IntN(2)),
		Alarm:    pick(d, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT),
	}
	if d.oneIn(6) {
		request.Action = pb.AlarmRequest_ACTIVATE
	}
	if d.oneIn(10) && (d.member == oxetcd || d.minor > 5) {
		request.Alarm = pick(d, pb.AlarmType_NONE, 7)
		request.Action = pick(d, request.Action, pb.AlarmRequest_ACTIVATE)
	}
	return request
}

func (d mixedDice) permissionChange() call {
	key := d.key()
	end := d.rangeEnd(key)
	if d.oneIn(4) {
		return authCall("RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: d.name(), Key: key, RangeEnd: end})
	}
	permission := &authpb.Permission{PermType: authpb.Permission_Type(d.enum(3)), Key: key, RangeEnd: end}
	return authCall("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: d.name(), Perm: permission})
}

func (d mixedDice) accountChange() call {
	switch kind := d.IntN(50); {
	case kind < 8:
		options := &authpb.UserAddOptions{NoPassword: d.oneIn(20)}
		return authCall("UserAdd", &pb.AuthUserAddRequest{Name: d.newName(), Password: password, Options: options})
	case kind < 16:
		return authCall("RoleAdd", &pb.AuthRoleAddRequest{Name: d.newName()})
	case kind < 28:
		return authCall("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: d.name(), Role: d.name()})
	case kind < 32:
		return authCall("UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: d.name(), Role: d.name()})
	case kind < 33:
		return authCall("UserDelete", &pb.AuthUserDeleteRequest{Name: d.name()})
	case kind < 34:
		return authCall("RoleDelete", &pb.AuthRoleDeleteRequest{Role: d.name()})
	case kind < 42:
		return authCall("UserChangePassword", &pb.AuthUserChangePasswordRequest{
			Name:           d.name(),
			Password:       pick(d, "", password, password, password),
			HashedPassword: pick(d, "", "YQ==", "YR==", "YQ", "Y\r\nQ=\n=\n", "YQ==YQ==", "Y Q=="),
		})
	case kind < 43:
		return authCall("AuthDisable", &pb.AuthDisableRequest{})
	}
	return authCall("AuthEnable", &pb.AuthEnableRequest{})
}
