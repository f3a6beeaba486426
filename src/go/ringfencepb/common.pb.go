// A failed call returns a gRPC status whose details hold a google.rpc.ErrorInfo. Its `domain` is
// "ringfence.v1", and its `reason` is one of the names below. Each call lists the reasons that are
// specific to it. The `metadata` holds figures for the next step: "leader" (a client address),
// "retry_after_ms" (also as google.rpc.RetryInfo), "compacted" (the oldest readable revision),
// "limit", "actual" and "revision".
//
// When a member returns UNAVAILABLE, you can retry any call: either nothing changed, or a repeat is
// harmless. A write that may have taken effect ends with UNKNOWN, or with DEADLINE_EXCEEDED if the
// call's own deadline passed. You can always retry a write that has a `request_id`.
//
// When the connection breaks, your gRPC library reports UNAVAILABLE without an ErrorInfo. Behind a
// proxy, the code may also be INTERNAL, UNKNOWN or CANCELLED. A write may then take effect at any
// time, even after later writes. Retry it only if it has a `request_id` or compares the key's
// revision. The library's own retries don't repeat such a write, because the member begins its
// response as soon as the write may take effect. The exception is a connection that breaks at
// exactly that moment.
//
// Requests may use gzip. Their metadata may have 16 KiB; with more, a call fails without an
// ErrorInfo, usually as UNKNOWN, and changes nothing.
//
// | reason | code | meaning, and what to do |
// |---|---|---|
// Any call:
// | INVALID_ARGUMENT | INVALID_ARGUMENT | The request is invalid, and the message says why. Change the request. |
// | LIMIT_EXCEEDED | INVALID_ARGUMENT | The size or count "what" exceeds "limit". Make it smaller, or split the request. |
// | REQUEST_TOO_LARGE | RESOURCE_EXHAUSTED | The message exceeds "limit" bytes and wasn't read. Split the request. |
// | OVERLOADED | RESOURCE_EXHAUSTED | The member's queue is full, or a restored cluster waits; nothing changed. Retry after "retry_after_ms". |
// | NO_LEADER | UNAVAILABLE | An election is under way, or no majority is reachable. Retry; a waiting claim keeps its place. |
// | STOPPING | UNAVAILABLE | The member is stopping. Retry at another one; a waiting claim keeps its place. |
// | READ_TIMEOUT | UNAVAILABLE | The member couldn't catch up in time for the read. Retry, preferably at another member. |
// | INTERNAL | INTERNAL | A bug; please report it. Without an ErrorInfo, this code means a broken connection or a malformed message. |
// Writes:
// | OUTCOME_UNKNOWN | UNKNOWN | The write may take effect now, later or never. Retry it only if it has a request_id or compares a revision. |
// | STATE_FULL | RESOURCE_EXHAUSTED | The state has reached its memory limit; nothing changed. Delete keys, or raise the limit. |
// | SEQUENCE_TOO_OLD | FAILED_PRECONDITION | The session has used 64 later numbers, so this write's outcome is forgotten. Check the keys. |
// | SEQUENCE_REUSED | FAILED_PRECONDITION | Another request used this number; nothing changed. Use the next number. |
// | REPLY_NOT_KEPT | FAILED_PRECONDITION | The write took effect by "revision", but its response is gone. Read the keys; don't retry. |
// | LEVEL_TOO_LOW | FAILED_PRECONDITION | A member's version lacks this feature. Upgrade all members, and retry. |
// Users and roles:
// | RULES_CHANGED | UNAVAILABLE | The access rules changed during the call; nothing changed. Retry. |
// | FORBIDDEN | PERMISSION_DENIED | Your roles don't allow this; nothing changed. Ask an admin for a role that does. |
// | UNIDENTIFIED | UNAUTHENTICATED | The token is invalid or has expired, or the password is wrong. Log in again. |
// | USER_UNKNOWN | NOT_FOUND | There is no such user. |
// | ROLE_UNKNOWN | NOT_FOUND | There is no such role. |
// | LOCKS_OUT | FAILED_PRECONDITION | This would remove your own or the last admin's rights. Give yourself an admin role first. |
// Keys:
// | INVALID_KEY | INVALID_ARGUMENT | A key is empty. Change the request. |
// | INVALID_RANGE | INVALID_ARGUMENT | The range is empty, inverted, or given in two ways. Change the request. |
// | DUPLICATE_KEY | INVALID_ARGUMENT | Two operations of a transaction write one key. Change the request. |
// | KEY_ABSENT | FAILED_PRECONDITION | The write keeps the value or session of a key that doesn't exist. Write the whole key. |
// | KEY_IS_CLAIM | FAILED_PRECONDITION | The key is a claim. Change it through the Lock or Election service. |
// | REVISION_COMPACTED | OUT_OF_RANGE | History goes back only to "compacted". Start from the current state. |
// | REVISION_FUTURE | OUT_OF_RANGE | That revision doesn't exist yet; "newest" is the latest. |
// Sessions:
// | TTL_OUT_OF_RANGE | INVALID_ARGUMENT | The TTL must be between "min" and "limit" milliseconds. |
// | SESSION_UNKNOWN | FAILED_PRECONDITION, NOT_FOUND | The session has ended, or never existed. Open another, and claim again. |
// | SESSION_EXPIRED | FAILED_PRECONDITION, NOT_FOUND | The session wasn't renewed in time. Open another, and claim again. |
// | SESSION_EXISTS | ALREADY_EXISTS | The random session id is already in use. Retry. |
// | ATTACHED_ELSEWHERE | FAILED_PRECONDITION | The session belongs to a connection of another protocol. Open one of your own. |
// | PREDECESSOR_MISSING | FAILED_PRECONDITION | An earlier write on this connection didn't take effect. Reconnect. |
// | SESSION_FOREIGN | PERMISSION_DENIED | Another user opened the session. Open one of your own. |
// | PASSWORD_WRONG | PERMISSION_DENIED | The session's password is wrong. Open another session. |
// Locks and elections:
// | INVALID_NAME | INVALID_ARGUMENT | The name breaks the rules for lock names. Change the request. |
// | KEY_NOT_CLAIM | FAILED_PRECONDITION | An ordinary key occupies the claim's key. Use another name, or delete the key. |
// | LOCK_HELD | FAILED_PRECONDITION | The lock is held, and the call doesn't wait. Retry later, or use a call that waits. |
// | PERMITS_MISMATCH | FAILED_PRECONDITION | The semaphore has "limit" permits. All its clients must give the same number. |
// | MODE_MISMATCH | FAILED_PRECONDITION | The same claim exists with another mode. Release it first. |
// | TOKEN_STALE | FAILED_PRECONDITION | The claim no longer exists. Stop the work that it protected. |
// | NOT_OWNER | FAILED_PRECONDITION | The claim belongs to another session, or still waits. Don't act as its owner. |
// | CLAIM_LOST | ABORTED | The waiting claim was released, or its session ended. Claim again if you still need the lock. |
// | WAIT_TIMEOUT | DEADLINE_EXCEEDED | The claim wasn't granted within wait_ms, and is withdrawn unless another call may need it. Claim again with a longer wait. |
// Members and backups:
// | INVALID_ADDRESS | INVALID_ARGUMENT | An address isn't host:port, is unreachable for other machines, or belongs to another server. |
// | MEMBER_EXISTS | ALREADY_EXISTS | A member has this id. Use an id that the cluster has never had. |
// | MEMBER_UNKNOWN | NOT_FOUND | There is no such member. |
// | LEARNER_LAGS | FAILED_PRECONDITION | The learner is too far behind, or doesn't answer. Wait until it has caught up. |
// | UNSAFE_FOUNDING | FAILED_PRECONDITION | With empty disks, the members in "members" would found a second cluster. Restart them with join = true. |
// | QUORUM_AT_RISK | FAILED_PRECONDITION | Without this member, no majority would answer. Bring back the members in "silent" first. |
// | LAST_VOTER | FAILED_PRECONDITION | No other member votes. Promote one first. |
// | NOT_A_VOTER | FAILED_PRECONDITION | Only a voter can lead. Promote it first. |
// | MEMBER_UNREACHABLE | FAILED_PRECONDITION | The voters in "members" don't answer; nothing changed. Name another voter, or none. |
// | MEMBER_NOT_ELIGIBLE | FAILED_PRECONDITION | The voters in "members" lag, or have full or stalled disks; nothing changed. Wait, or name another voter. |
// | MEMBERS_CHANGING | UNAVAILABLE | Another change of members is under way; nothing changed. Retry after "retry_after_ms". |
// | BACKUPS_RUNNING | RESOURCE_EXHAUSTED | The member already streams "limit" backups. Wait, or ask another member. |
// | BACKUP_TOO_SLOW | ABORTED | The client read no chunk for a minute. Start again, and read faster. |

// Code generated by protoc-gen-go. DO NOT EDIT.
// versions:
// 	protoc-gen-go v1.36.12
// source: ringfence/v1/common.proto

package ringfencepb

import (
	protoreflect "google.golang.org/protobuf/reflect/protoreflect"
	protoimpl "google.golang.org/protobuf/runtime/protoimpl"
	reflect "reflect"
	sync "sync"
	unsafe "unsafe"
)

const (
	// Verify that this generated code is sufficiently up-to-date.
	_ = protoimpl.EnforceVersion(20 - protoimpl.MinVersion)
	// Verify that runtime/protoimpl is sufficiently up-to-date.
	_ = protoimpl.EnforceVersion(protoimpl.MaxVersion - 20)
)

// How fresh a read must be.
type Consistency int32

const (
	// The read sees every write that was acknowledged before the read was sent. It costs one round
	// trip from the leader to a majority. This is the default.
	Consistency_CONSISTENCY_LINEARIZABLE Consistency = 0
	// The member answers at once from its own state, which may be old. See `min_revision`.
	Consistency_CONSISTENCY_STALE Consistency = 1
)

// Enum value maps for Consistency.
var (
	Consistency_name = map[int32]string{
		0: "CONSISTENCY_LINEARIZABLE",
		1: "CONSISTENCY_STALE",
	}
	Consistency_value = map[string]int32{
		"CONSISTENCY_LINEARIZABLE": 0,
		"CONSISTENCY_STALE":        1,
	}
)

func (x Consistency) Enum() *Consistency {
	p := new(Consistency)
	*p = x
	return p
}

func (x Consistency) String() string {
	return protoimpl.X.EnumStringOf(x.Descriptor(), protoreflect.EnumNumber(x))
}

func (Consistency) Descriptor() protoreflect.EnumDescriptor {
	return file_ringfence_v1_common_proto_enumTypes[0].Descriptor()
}

func (Consistency) Type() protoreflect.EnumType {
	return &file_ringfence_v1_common_proto_enumTypes[0]
}

func (x Consistency) Number() protoreflect.EnumNumber {
	return protoreflect.EnumNumber(x)
}

// Deprecated: Use Consistency.Descriptor instead.
func (Consistency) EnumDescriptor() ([]byte, []int) {
	return file_ringfence_v1_common_proto_rawDescGZIP(), []int{0}
}

// How a claim shares its name with others.
type LockMode int32

const (
	// One owner at a time.
	LockMode_LOCK_MODE_EXCLUSIVE LockMode = 0
	// Any number of shared owners at a time. A shared claim doesn't overtake a waiting exclusive one.
	LockMode_LOCK_MODE_SHARED LockMode = 1
	// Up to `permits` owners at a time. All claims of one queue must name the same number.
	LockMode_LOCK_MODE_SEMAPHORE LockMode = 2
)

// Enum value maps for LockMode.
var (
	LockMode_name = map[int32]string{
		0: "LOCK_MODE_EXCLUSIVE",
		1: "LOCK_MODE_SHARED",
		2: "LOCK_MODE_SEMAPHORE",
	}
	LockMode_value = map[string]int32{
		"LOCK_MODE_EXCLUSIVE": 0,
		"LOCK_MODE_SHARED":    1,
		"LOCK_MODE_SEMAPHORE": 2,
	}
)

func (x LockMode) Enum() *LockMode {
	p := new(LockMode)
	*p = x
	return p
}

func (x LockMode) String() string {
	return protoimpl.X.EnumStringOf(x.Descriptor(), protoreflect.EnumNumber(x))
}

func (LockMode) Descriptor() protoreflect.EnumDescriptor {
	return file_ringfence_v1_common_proto_enumTypes[1].Descriptor()
}

func (LockMode) Type() protoreflect.EnumType {
	return &file_ringfence_v1_common_proto_enumTypes[1]
}

func (x LockMode) Number() protoreflect.EnumNumber {
	return protoreflect.EnumNumber(x)
}

// Deprecated: Use LockMode.Descriptor instead.
func (LockMode) EnumDescriptor() ([]byte, []int) {
	return file_ringfence_v1_common_proto_rawDescGZIP(), []int{1}
}

// Part of every response. Use it to follow the cluster, and pass its revision as `min_revision` so
// that a later stale read is at least as new.
type ResponseHeader struct {
	state protoimpl.MessageState `protogen:"open.v1"`
	// A hash of the cluster's name.
	ClusterId uint64 `protobuf:"varint,1,opt,name=cluster_id,json=clusterId,proto3" json:"cluster_id,omitempty"`
	// The member that answered.
	NodeId uint64 `protobuf:"varint,2,opt,name=node_id,json=nodeId,proto3" json:"node_id,omitempty"`
	// The revision of the state that the response reflects. A cluster's revision only grows.
	Revision uint64 `protobuf:"varint,3,opt,name=revision,proto3" json:"revision,omitempty"`
	// The Raft term that the answering member knows.
	Term uint64 `protobuf:"varint,4,opt,name=term,proto3" json:"term,omitempty"`
	// A random number that tells two clusters of one name apart. A restored cluster gets a new one.
	// It is 0 until the cluster has had a leader.
	InstanceId    uint64 `protobuf:"fixed64,5,opt,name=instance_id,json=instanceId,proto3" json:"instance_id,omitempty"`
	unknownFields protoimpl.UnknownFields
	sizeCache     protoimpl.SizeCache
}

func (x *ResponseHeader) Reset() {
	*x = ResponseHeader{}
	mi := &file_ringfence_v1_common_proto_msgTypes[0]
	ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
	ms.StoreMessageInfo(mi)
}

func (x *ResponseHeader) String() string {
	return protoimpl.X.MessageStringOf(x)
}

func (*ResponseHeader) ProtoMessage() {}

func (x *ResponseHeader) ProtoReflect() protoreflect.Message {
	mi := &file_ringfence_v1_common_proto_msgTypes[0]
	if x != nil {
		ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
		if ms.LoadMessageInfo() == nil {
			ms.StoreMessageInfo(mi)
		}
		return ms
	}
	return mi.MessageOf(x)
}

// Deprecated: Use ResponseHeader.ProtoReflect.Descriptor instead.
func (*ResponseHeader) Descriptor() ([]byte, []int) {
	return file_ringfence_v1_common_proto_rawDescGZIP(), []int{0}
}

func (x *ResponseHeader) GetClusterId() uint64 {
	if x != nil {
		return x.ClusterId
	}
	return 0
}

func (x *ResponseHeader) GetNodeId() uint64 {
	if x != nil {
		return x.NodeId
	}
	return 0
}

func (x *ResponseHeader) GetRevision() uint64 {
	if x != nil {
		return x.Revision
	}
	return 0
}

func (x *ResponseHeader) GetTerm() uint64 {
	if x != nil {
		return x.Term
	}
	return 0
}

func (x *ResponseHeader) GetInstanceId() uint64 {
	if x != nil {
		return x.InstanceId
	}
	return 0
}

// Numbers a write within a session, so that a retry takes effect only once. The cluster keeps the
// responses to the session's last 64 sequence numbers. A retry gets the first response again and
// changes nothing.
//
// The kept responses of a session take at most 2 MiB, which is enough for one previous value.
// Beyond that, the cluster drops the oldest large ones. A retry of such a write fails with
// REPLY_NOT_KEPT and changes nothing: the write took effect once. In that error's metadata,
// "revision" is the revision after the write, and "succeeded" says whether a transaction's
// comparisons held.
type RequestId struct {
	state protoimpl.MessageState `protogen:"open.v1"`
	// The session that sends the write; it must be alive. 0 with `write_id`.
	SessionId uint64 `protobuf:"varint,1,opt,name=session_id,json=sessionId,proto3" json:"session_id,omitempty"`
	// 1, 2, 3, … in the order of the client's requests. Use each number for only one request. A
	// number that is 64 or more below the highest so far fails with SEQUENCE_TOO_OLD.
	Sequence uint64 `protobuf:"varint,2,opt,name=sequence,proto3" json:"sequence,omitempty"`
	// Level 6, for Put, Delete and Txn. A random number that identifies a write without a session, so
	// that a program which writes once needn't open one. `sequence` is then the revision of a recent
	// response's header. Send both unchanged in each retry.
	//
	// The cluster keeps the responses to the 8192 such writes with the highest revisions, if they
	// take at most 1 KiB: the keys and values, and 128 bytes for the write, each operation and each
	// returned key. It refuses an older write with SEQUENCE_TOO_OLD, so no late copy takes effect.
	WriteId       uint64 `protobuf:"fixed64,3,opt,name=write_id,json=writeId,proto3" json:"write_id,omitempty"`
	unknownFields protoimpl.UnknownFields
	sizeCache     protoimpl.SizeCache
}

func (x *RequestId) Reset() {
	*x = RequestId{}
	mi := &file_ringfence_v1_common_proto_msgTypes[1]
	ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
	ms.StoreMessageInfo(mi)
}

func (x *RequestId) String() string {
	return protoimpl.X.MessageStringOf(x)
}

func (*RequestId) ProtoMessage() {}

func (x *RequestId) ProtoReflect() protoreflect.Message {
	mi := &file_ringfence_v1_common_proto_msgTypes[1]
	if x != nil {
		ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
		if ms.LoadMessageInfo() == nil {
			ms.StoreMessageInfo(mi)
		}
		return ms
	}
	return mi.MessageOf(x)
}

// Deprecated: Use RequestId.ProtoReflect.Descriptor instead.
func (*RequestId) Descriptor() ([]byte, []int) {
	return file_ringfence_v1_common_proto_rawDescGZIP(), []int{1}
}

func (x *RequestId) GetSessionId() uint64 {
	if x != nil {
		return x.SessionId
	}
	return 0
}

func (x *RequestId) GetSequence() uint64 {
	if x != nil {
		return x.Sequence
	}
	return 0
}

func (x *RequestId) GetWriteId() uint64 {
	if x != nil {
		return x.WriteId
	}
	return 0
}

// One version of one key.
type KeyValue struct {
	state protoimpl.MessageState `protogen:"open.v1"`
	// 1 to 4096 bytes.
	Key []byte `protobuf:"bytes,1,opt,name=key,proto3" json:"key,omitempty"`
	// 0 to 1572864 bytes. Empty if the request asked only for keys.
	Value []byte `protobuf:"bytes,2,opt,name=value,proto3" json:"value,omitempty"`
	// The revision in which the key was last created. For a claim, this is its fencing token.
	CreateRevision uint64 `protobuf:"varint,3,opt,name=create_revision,json=createRevision,proto3" json:"create_revision,omitempty"`
	// The revision of this version.
	ModRevision uint64 `protobuf:"varint,4,opt,name=mod_revision,json=modRevision,proto3" json:"mod_revision,omitempty"`
	// 1 when the key is created. Each change adds 1.
	Version uint64 `protobuf:"varint,5,opt,name=version,proto3" json:"version,omitempty"`
	// The session that the key is bound to; 0 for none. The key is deleted when the session ends.
	SessionId uint64 `protobuf:"varint,6,opt,name=session_id,json=sessionId,proto3" json:"session_id,omitempty"`
	// The leader's wall clock when this version was written, in milliseconds since 1970. For display
	// only.
	ModifiedWallMs uint64 `protobuf:"varint,7,opt,name=modified_wall_ms,json=modifiedWallMs,proto3" json:"modified_wall_ms,omitempty"`
	// True if the key is a claim on a lock or an election. Only the Lock and Election services can
	// change such a key.
	Claim         bool `protobuf:"varint,8,opt,name=claim,proto3" json:"claim,omitempty"`
	unknownFields protoimpl.UnknownFields
	sizeCache     protoimpl.SizeCache
}

func (x *KeyValue) Reset() {
	*x = KeyValue{}
	mi := &file_ringfence_v1_common_proto_msgTypes[2]
	ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
	ms.StoreMessageInfo(mi)
}

func (x *KeyValue) String() string {
	return protoimpl.X.MessageStringOf(x)
}

func (*KeyValue) ProtoMessage() {}

func (x *KeyValue) ProtoReflect() protoreflect.Message {
	mi := &file_ringfence_v1_common_proto_msgTypes[2]
	if x != nil {
		ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
		if ms.LoadMessageInfo() == nil {
			ms.StoreMessageInfo(mi)
		}
		return ms
	}
	return mi.MessageOf(x)
}

// Deprecated: Use KeyValue.ProtoReflect.Descriptor instead.
func (*KeyValue) Descriptor() ([]byte, []int) {
	return file_ringfence_v1_common_proto_rawDescGZIP(), []int{2}
}

func (x *KeyValue) GetKey() []byte {
	if x != nil {
		return x.Key
	}
	return nil
}

func (x *KeyValue) GetValue() []byte {
	if x != nil {
		return x.Value
	}
	return nil
}

func (x *KeyValue) GetCreateRevision() uint64 {
	if x != nil {
		return x.CreateRevision
	}
	return 0
}

func (x *KeyValue) GetModRevision() uint64 {
	if x != nil {
		return x.ModRevision
	}
	return 0
}

func (x *KeyValue) GetVersion() uint64 {
	if x != nil {
		return x.Version
	}
	return 0
}

func (x *KeyValue) GetSessionId() uint64 {
	if x != nil {
		return x.SessionId
	}
	return 0
}

func (x *KeyValue) GetModifiedWallMs() uint64 {
	if x != nil {
		return x.ModifiedWallMs
	}
	return 0
}

func (x *KeyValue) GetClaim() bool {
	if x != nil {
		return x.Claim
	}
	return false
}

// A session's place in the queue of a lock or an election. It either owns the name or waits for it.
type Claim struct {
	state protoimpl.MessageState `protogen:"open.v1"`
	// Name of the lock or the election.
	Name []byte `protobuf:"bytes,1,opt,name=name,proto3" json:"name,omitempty"`
	// The key that stores the claim: the name, "/", the session id as 16 hex digits, and then "-" and
	// the suffix if there is one.
	Key []byte `protobuf:"bytes,2,opt,name=key,proto3" json:"key,omitempty"`
	// The session that made the claim. The claim ends when the session does.
	SessionId uint64 `protobuf:"varint,3,opt,name=session_id,json=sessionId,proto3" json:"session_id,omitempty"`
	// The suffix that the client gave, if any.
	Suffix []byte `protobuf:"bytes,4,opt,name=suffix,proto3" json:"suffix,omitempty"`
	// The fencing token, which is the key's `create_revision`. It is greater than the token of every
	// earlier claim, on any name.
	Token uint64   `protobuf:"varint,5,opt,name=token,proto3" json:"token,omitempty"`
	Mode  LockMode `protobuf:"varint,6,opt,name=mode,proto3,enum=ringfence.v1.LockMode" json:"mode,omitempty"`
	// 1 to 1048576 for LOCK_MODE_SEMAPHORE, else 0.
	Permits uint32 `protobuf:"varint,7,opt,name=permits,proto3" json:"permits,omitempty"`
	// True once the claim is among the owners.
	Owner bool `protobuf:"varint,8,opt,name=owner,proto3" json:"owner,omitempty"`
	// The value that an election's candidate published, or a lock's note for operators.
	Value []byte `protobuf:"bytes,9,opt,name=value,proto3" json:"value,omitempty"`
	// The `owner` with which the session was opened.
	SessionOwner string `protobuf:"bytes,10,opt,name=session_owner,json=sessionOwner,proto3" json:"session_owner,omitempty"`
	// The leader's wall clock when the claim was made, in milliseconds since 1970. For display only.
	ClaimedWallMs uint64 `protobuf:"varint,11,opt,name=claimed_wall_ms,json=claimedWallMs,proto3" json:"claimed_wall_ms,omitempty"`
	// The leader's wall clock when the claim became an owner; 0 while it waits. For display only.
	GrantedWallMs uint64 `protobuf:"varint,12,opt,name=granted_wall_ms,json=grantedWallMs,proto3" json:"granted_wall_ms,omitempty"`
	// The revision in which the claim was made, or its value last changed.
	ModRevision   uint64 `protobuf:"varint,13,opt,name=mod_revision,json=modRevision,proto3" json:"mod_revision,omitempty"`
	unknownFields protoimpl.UnknownFields
	sizeCache     protoimpl.SizeCache
}

func (x *Claim) Reset() {
	*x = Claim{}
	mi := &file_ringfence_v1_common_proto_msgTypes[3]
	ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
	ms.StoreMessageInfo(mi)
}

func (x *Claim) String() string {
	return protoimpl.X.MessageStringOf(x)
}

func (*Claim) ProtoMessage() {}

func (x *Claim) ProtoReflect() protoreflect.Message {
	mi := &file_ringfence_v1_common_proto_msgTypes[3]
	if x != nil {
		ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
		if ms.LoadMessageInfo() == nil {
			ms.StoreMessageInfo(mi)
		}
		return ms
	}
	return mi.MessageOf(x)
}

// Deprecated: Use Claim.ProtoReflect.Descriptor instead.
func (*Claim) Descriptor() ([]byte, []int) {
	return file_ringfence_v1_common_proto_rawDescGZIP(), []int{3}
}

func (x *Claim) GetName() []byte {
	if x != nil {
		return x.Name
	}
	return nil
}

func (x *Claim) GetKey() []byte {
	if x != nil {
		return x.Key
	}
	return nil
}

func (x *Claim) GetSessionId() uint64 {
	if x != nil {
		return x.SessionId
	}
	return 0
}

func (x *Claim) GetSuffix() []byte {
	if x != nil {
		return x.Suffix
	}
	return nil
}

func (x *Claim) GetToken() uint64 {
	if x != nil {
		return x.Token
	}
	return 0
}

func (x *Claim) GetMode() LockMode {
	if x != nil {
		return x.Mode
	}
	return LockMode_LOCK_MODE_EXCLUSIVE
}

func (x *Claim) GetPermits() uint32 {
	if x != nil {
		return x.Permits
	}
	return 0
}

func (x *Claim) GetOwner() bool {
	if x != nil {
		return x.Owner
	}
	return false
}

func (x *Claim) GetValue() []byte {
	if x != nil {
		return x.Value
	}
	return nil
}

func (x *Claim) GetSessionOwner() string {
	if x != nil {
		return x.SessionOwner
	}
	return ""
}

func (x *Claim) GetClaimedWallMs() uint64 {
	if x != nil {
		return x.ClaimedWallMs
	}
	return 0
}

func (x *Claim) GetGrantedWallMs() uint64 {
	if x != nil {
		return x.GrantedWallMs
	}
	return 0
}

func (x *Claim) GetModRevision() uint64 {
	if x != nil {
		return x.ModRevision
	}
	return 0
}

// How the work under a lock ended. A holder may send it with its release or its session's close,
// for the lock's history. The cluster ignores it below feature level 6.
type JobOutcome struct {
	state protoimpl.MessageState `protogen:"open.v1"`
	// Types that are valid to be assigned to Outcome:
	//
	//	*JobOutcome_Succeeded
	//	*JobOutcome_ExitCode
	//	*JobOutcome_Signal
	Outcome       isJobOutcome_Outcome `protobuf_oneof:"outcome"`
	unknownFields protoimpl.UnknownFields
	sizeCache     protoimpl.SizeCache
}

func (x *JobOutcome) Reset() {
	*x = JobOutcome{}
	mi := &file_ringfence_v1_common_proto_msgTypes[4]
	ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
	ms.StoreMessageInfo(mi)
}

func (x *JobOutcome) String() string {
	return protoimpl.X.MessageStringOf(x)
}

func (*JobOutcome) ProtoMessage() {}

func (x *JobOutcome) ProtoReflect() protoreflect.Message {
	mi := &file_ringfence_v1_common_proto_msgTypes[4]
	if x != nil {
		ms := protoimpl.X.MessageStateOf(protoimpl.Pointer(x))
		if ms.LoadMessageInfo() == nil {
			ms.StoreMessageInfo(mi)
		}
		return ms
	}
	return mi.MessageOf(x)
}

// Deprecated: Use JobOutcome.ProtoReflect.Descriptor instead.
func (*JobOutcome) Descriptor() ([]byte, []int) {
	return file_ringfence_v1_common_proto_rawDescGZIP(), []int{4}
}

func (x *JobOutcome) GetOutcome() isJobOutcome_Outcome {
	if x != nil {
		return x.Outcome
	}
	return nil
}

func (x *JobOutcome) GetSucceeded() bool {
	if x != nil {
		if x, ok := x.Outcome.(*JobOutcome_Succeeded); ok {
			return x.Succeeded
		}
	}
	return false
}

func (x *JobOutcome) GetExitCode() uint32 {
	if x != nil {
		if x, ok := x.Outcome.(*JobOutcome_ExitCode); ok {
			return x.ExitCode
		}
	}
	return 0
}

func (x *JobOutcome) GetSignal() uint32 {
	if x != nil {
		if x, ok := x.Outcome.(*JobOutcome_Signal); ok {
			return x.Signal
		}
	}
	return 0
}

type isJobOutcome_Outcome interface {
	isJobOutcome_Outcome()
}

type JobOutcome_Succeeded struct {
	// For work that has no exit code.
	Succeeded bool `protobuf:"varint,1,opt,name=succeeded,proto3,oneof"`
}

type JobOutcome_ExitCode struct {
	// Only 0 counts as a success.
	ExitCode uint32 `protobuf:"varint,2,opt,name=exit_code,json=exitCode,proto3,oneof"`
}

type JobOutcome_Signal struct {
	// The number of the signal that ended the command.
	Signal uint32 `protobuf:"varint,3,opt,name=signal,proto3,oneof"`
}

func (*JobOutcome_Succeeded) isJobOutcome_Outcome() {}

func (*JobOutcome_ExitCode) isJobOutcome_Outcome() {}

func (*JobOutcome_Signal) isJobOutcome_Outcome() {}

var File_ringfence_v1_common_proto protoreflect.FileDescriptor

const file_ringfence_v1_common_proto_rawDesc = "" +
	"\n" +
	"\x19ringfence/v1/common.proto\x12\fringfence.v1\"\x99\x01\n" +
	"\x0eResponseHeader\x12\x1d\n" +
	"\n" +
	"cluster_id\x18\x01 \x01(\x04R\tclusterId\x12\x17\n" +
	"\anode_id\x18\x02 \x01(\x04R\x06nodeId\x12\x1a\n" +
	"\brevision\x18\x03 \x01(\x04R\brevision\x12\x12\n" +
	"\x04term\x18\x04 \x01(\x04R\x04term\x12\x1f\n" +
	"\vinstance_id\x18\x05 \x01(\x06R\n" +
	"instanceId\"a\n" +
	"\tRequestId\x12\x1d\n" +
	"\n" +
	"session_id\x18\x01 \x01(\x04R\tsessionId\x12\x1a\n" +
	"\bsequence\x18\x02 \x01(\x04R\bsequence\x12\x19\n" +
	"\bwrite_id\x18\x03 \x01(\x06R\awriteId\"\xf7\x01\n" +
	"\bKeyValue\x12\x10\n" +
	"\x03key\x18\x01 \x01(\fR\x03key\x12\x14\n" +
	"\x05value\x18\x02 \x01(\fR\x05value\x12'\n" +
	"\x0fcreate_revision\x18\x03 \x01(\x04R\x0ecreateRevision\x12!\n" +
	"\fmod_revision\x18\x04 \x01(\x04R\vmodRevision\x12\x18\n" +
	"\aversion\x18\x05 \x01(\x04R\aversion\x12\x1d\n" +
	"\n" +
	"session_id\x18\x06 \x01(\x04R\tsessionId\x12(\n" +
	"\x10modified_wall_ms\x18\a \x01(\x04R\x0emodifiedWallMs\x12\x14\n" +
	"\x05claim\x18\b \x01(\bR\x05claim\"\x84\x03\n" +
	"\x05Claim\x12\x12\n" +
	"\x04name\x18\x01 \x01(\fR\x04name\x12\x10\n" +
	"\x03key\x18\x02 \x01(\fR\x03key\x12\x1d\n" +
	"\n" +
	"session_id\x18\x03 \x01(\x04R\tsessionId\x12\x16\n" +
	"\x06suffix\x18\x04 \x01(\fR\x06suffix\x12\x14\n" +
	"\x05token\x18\x05 \x01(\x04R\x05token\x12*\n" +
	"\x04mode\x18\x06 \x01(\x0e2\x16.ringfence.v1.LockModeR\x04mode\x12\x18\n" +
	"\apermits\x18\a \x01(\rR\apermits\x12\x14\n" +
	"\x05owner\x18\b \x01(\bR\x05owner\x12\x14\n" +
	"\x05value\x18\t \x01(\fR\x05value\x12#\n" +
	"\rsession_owner\x18\n" +
	" \x01(\tR\fsessionOwner\x12&\n" +
	"\x0fclaimed_wall_ms\x18\v \x01(\x04R\rclaimedWallMs\x12&\n" +
	"\x0fgranted_wall_ms\x18\f \x01(\x04R\rgrantedWallMs\x12!\n" +
	"\fmod_revision\x18\r \x01(\x04R\vmodRevision\"p\n" +
	"\n" +
	"JobOutcome\x12\x1e\n" +
	"\tsucceeded\x18\x01 \x01(\bH\x00R\tsucceeded\x12\x1d\n" +
	"\texit_code\x18\x02 \x01(\rH\x00R\bexitCode\x12\x18\n" +
	"\x06signal\x18\x03 \x01(\rH\x00R\x06signalB\t\n" +
	"\aoutcome*B\n" +
	"\vConsistency\x12\x1c\n" +
	"\x18CONSISTENCY_LINEARIZABLE\x10\x00\x12\x15\n" +
	"\x11CONSISTENCY_STALE\x10\x01*R\n" +
	"\bLockMode\x12\x17\n" +
	"\x13LOCK_MODE_EXCLUSIVE\x10\x00\x12\x14\n" +
	"\x10LOCK_MODE_SHARED\x10\x01\x12\x17\n" +
	"\x13LOCK_MODE_SEMAPHORE\x10\x02B\rZ\v./ringfenceb\x06proto3"

var (
	file_ringfence_v1_common_proto_rawDescOnce sync.Once
	file_ringfence_v1_common_proto_rawDescData []byte
)

func file_ringfence_v1_common_proto_rawDescGZIP() []byte {
	file_ringfence_v1_common_proto_rawDescOnce.Do(func() {
		file_ringfence_v1_common_proto_rawDescData = protoimpl.X.CompressGZIP(unsafe.Slice(unsafe.StringData(file_ringfence_v1_common_proto_rawDesc), len(file_ringfence_v1_common_proto_rawDesc)))
	})
	return file_ringfence_v1_common_proto_rawDescData
}

var file_ringfence_v1_common_proto_enumTypes = make([]protoimpl.EnumInfo, 2)
var file_ringfence_v1_common_proto_msgTypes = make([]protoimpl.MessageInfo, 5)
var file_ringfence_v1_common_proto_goTypes = []any{
	(Consistency)(0),       // 0: ringfence.v1.Consistency
	(LockMode)(0),          // 1: ringfence.v1.LockMode
	(*ResponseHeader)(nil), // 2: ringfence.v1.ResponseHeader
	(*RequestId)(nil),      // 3: ringfence.v1.RequestId
	(*KeyValue)(nil),       // 4: ringfence.v1.KeyValue
	(*Claim)(nil),          // 5: ringfence.v1.Claim
	(*JobOutcome)(nil),     // 6: ringfence.v1.JobOutcome
}
var file_ringfence_v1_common_proto_depIdxs = []int32{
	1, // 0: ringfence.v1.Claim.mode:type_name -> ringfence.v1.LockMode
	1, // [1:1] is the sub-list for method output_type
	1, // [1:1] is the sub-list for method input_type
	1, // [1:1] is the sub-list for extension type_name
	1, // [1:1] is the sub-list for extension extendee
	0, // [0:1] is the sub-list for field type_name
}

func init() { file_ringfence_v1_common_proto_init() }
func file_ringfence_v1_common_proto_init() {
	if File_ringfence_v1_common_proto != nil {
		return
	}
	file_ringfence_v1_common_proto_msgTypes[4].OneofWrappers = []any{
		(*JobOutcome_Succeeded)(nil),
		(*JobOutcome_ExitCode)(nil),
		(*JobOutcome_Signal)(nil),
	}
	type x struct{}
	out := protoimpl.TypeBuilder{
		File: protoimpl.DescBuilder{
			GoPackagePath: reflect.TypeOf(x{}).PkgPath(),
			RawDescriptor: unsafe.Slice(unsafe.StringData(file_ringfence_v1_common_proto_rawDesc), len(file_ringfence_v1_common_proto_rawDesc)),
			NumEnums:      2,
			NumMessages:   5,
			NumExtensions: 0,
			NumServices:   0,
		},
		GoTypes:           file_ringfence_v1_common_proto_goTypes,
		DependencyIndexes: file_ringfence_v1_common_proto_depIdxs,
		EnumInfos:         file_ringfence_v1_common_proto_enumTypes,
		MessageInfos:      file_ringfence_v1_common_proto_msgTypes,
	}.Build()
	File_ringfence_v1_common_proto = out.File
	file_ringfence_v1_common_proto_goTypes = nil
	file_ringfence_v1_common_proto_depIdxs = nil
}
