package jute

import (
	"strconv"
	"strings"
)

// Opcode is the type of a request.
type Opcode int32

const (
	OpNotification         Opcode = 0
	OpCreate               Opcode = 1
	OpDelete               Opcode = 2
	OpExists               Opcode = 3
	OpGetData              Opcode = 4
	OpSetData              Opcode = 5
	OpGetACL               Opcode = 6
	OpSetACL               Opcode = 7
	OpGetChildren          Opcode = 8
	OpSync                 Opcode = 9
	OpPing                 Opcode = 11
	OpGetChildren2         Opcode = 12
	OpCheck                Opcode = 13
	OpMulti                Opcode = 14
	OpCreate2              Opcode = 15
	OpReconfig             Opcode = 16
	OpCheckWatches         Opcode = 17
	OpRemoveWatches        Opcode = 18
	OpCreateContainer      Opcode = 19
	OpDeleteContainer      Opcode = 20
	OpCreateTTL            Opcode = 21
	OpMultiRead            Opcode = 22
	OpAuth                 Opcode = 100
	OpSetWatches           Opcode = 101
	OpSASL                 Opcode = 102
	OpGetEphemerals        Opcode = 103
	OpGetAllChildrenNumber Opcode = 104
	OpSetWatches2          Opcode = 105
	OpAddWatch             Opcode = 106
	OpWhoAmI               Opcode = 107
	OpCreateSession        Opcode = -10
	OpCloseSession         Opcode = -11
	OpError                Opcode = -1 // marks a failed operation in a multi's reply
)

var opcodeNames = map[Opcode]string{
	OpNotification:         "notification",
	OpCreate:               "create",
	OpDelete:               "delete",
	OpExists:               "exists",
	OpGetData:              "getData",
	OpSetData:              "setData",
	OpGetACL:               "getACL",
	OpSetACL:               "setACL",
	OpGetChildren:          "getChildren",
	OpSync:                 "sync",
	OpPing:                 "ping",
	OpGetChildren2:         "getChildren2",
	OpCheck:                "check",
	OpMulti:                "multi",
	OpCreate2:              "create2",
	OpReconfig:             "reconfig",
	OpCheckWatches:         "checkWatches",
	OpRemoveWatches:        "removeWatches",
	OpCreateContainer:      "createContainer",
	OpDeleteContainer:      "deleteContainer",
	OpCreateTTL:            "createTTL",
	OpMultiRead:            "multiRead",
	OpAuth:                 "auth",
	OpSetWatches:           "setWatches",
	OpSASL:                 "sasl",
	OpGetEphemerals:        "getEphemerals",
	OpGetAllChildrenNumber: "getAllChildrenNumber",
	OpSetWatches2:          "setWatches2",
	OpAddWatch:             "addWatch",
	OpWhoAmI:               "whoAmI",
	OpCreateSession:        "createSession",
	OpCloseSession:         "closeSession",
	OpError:                "error",
}

// Writes reports whether requests with this opcode are ordered as writes.
func (o Opcode) Writes() bool {
	switch o {
	case OpCreate, OpCreate2, OpCreateContainer, OpCreateTTL, OpDelete, OpDeleteContainer,
		OpSetData, OpSetACL, OpCheck, OpMulti, OpReconfig, OpCloseSession:
		return true
	}
	return false
}

func (o Opcode) String() string {
	if s, ok := opcodeNames[o]; ok {
		return s
	}
	return "opcode " + strconv.Itoa(int(o))
}

// OpcodeOf returns the opcode with the given name, ignoring case.
func OpcodeOf(name string) (o Opcode, ok bool) {
	for o, s := range opcodeNames {
		if strings.EqualFold(s, name) {
			return o, true
		}
	}
	return 0, false
}

// Code is the outcome in a reply's header. Zero means success.
type Code int32

const (
	CodeOK                      Code = 0
	CodeSystemError             Code = -1
	CodeRuntimeInconsistency    Code = -2 // for the operations of a multi that were not attempted
	CodeConnectionLoss          Code = -4
	CodeMarshallingError        Code = -5
	CodeUnimplemented           Code = -6
	CodeBadArguments            Code = -8
	CodeNewConfigNoQuorum       Code = -13
	CodeReconfigInProgress      Code = -14
	CodeNoNode                  Code = -101
	CodeNoAuth                  Code = -102
	CodeBadVersion              Code = -103
	CodeNoChildrenForEphemerals Code = -108
	CodeNodeExists              Code = -110
	CodeNotEmpty                Code = -111
	CodeSessionExpired          Code = -112
	CodeInvalidACL              Code = -114
	CodeAuthFailed              Code = -115
	CodeNotReadOnly             Code = -119
	CodeNoWatcher               Code = -121
	CodeReconfigDisabled        Code = -123
	// CodeRequireAuth is ZooKeeper's SessionClosedRequireSaslAuth. It indicates that the client has
	// not authenticated with a required scheme.
	CodeRequireAuth   Code = -124
	CodeQuotaExceeded Code = -125
)

// codeNames maps codes to the names of ZooKeeper's exceptions, without the "Exception" suffix.
var codeNames = map[Code]string{
	CodeOK:                      "OK",
	CodeSystemError:             "SystemError",
	CodeRuntimeInconsistency:    "RuntimeInconsistency",
	CodeConnectionLoss:          "ConnectionLoss",
	CodeMarshallingError:        "MarshallingError",
	CodeUnimplemented:           "Unimplemented",
	CodeBadArguments:            "BadArguments",
	CodeNewConfigNoQuorum:       "NewConfigNoQuorum",
	CodeReconfigInProgress:      "ReconfigInProgress",
	CodeNoNode:                  "NoNode",
	CodeNoAuth:                  "NoAuth",
	CodeBadVersion:              "BadVersion",
	CodeNoChildrenForEphemerals: "NoChildrenForEphemerals",
	CodeNodeExists:              "NodeExists",
	CodeNotEmpty:                "NotEmpty",
	CodeSessionExpired:          "SessionExpired",
	CodeInvalidACL:              "InvalidACL",
	CodeAuthFailed:              "AuthFailed",
	CodeNotReadOnly:             "NotReadOnly",
	CodeNoWatcher:               "NoWatcher",
	CodeReconfigDisabled:        "ReconfigDisabled",
	CodeRequireAuth:             "SessionClosedRequireSaslAuth",
	CodeQuotaExceeded:           "QuotaExceeded",
}

func (c Code) String() string {
	if s, ok := codeNames[c]; ok {
		return s
	}
	return "code " + strconv.Itoa(int(c))
}

// Reserved xids, which mark watch events and ping replies.
const (
	XidEvent = -1
	XidPing  = -2
)
