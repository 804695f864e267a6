package jute

import "github.com/strata-coord/strata/internal/jute"

// Request types.
const (
	OpNotification         = jute.OpNotification
	OpCreate               = jute.OpCreate
	OpDelete               = jute.OpDelete
	OpExists               = jute.OpExists
	OpGetData              = jute.OpGetData
	OpSetData              = jute.OpSetData
	OpGetACL               = jute.OpGetACL
	OpSetACL               = jute.OpSetACL
	OpGetChildren          = jute.OpGetChildren
	OpSync                 = jute.OpSync
	OpPing                 = jute.OpPing
	OpGetChildren2         = jute.OpGetChildren2
	OpCheck                = jute.OpCheck
	OpMulti                = jute.OpMulti
	OpCreate2              = jute.OpCreate2
	OpReconfig             = jute.OpReconfig
	OpCheckWatches         = jute.OpCheckWatches
	OpRemoveWatches        = jute.OpRemoveWatches
	OpCreateContainer      = jute.OpCreateContainer
	OpDeleteContainer      = jute.OpDeleteContainer
	OpCreateTTL            = jute.OpCreateTTL
	OpMultiRead            = jute.OpMultiRead
	OpAuth                 = jute.OpAuth
	OpSetWatches           = jute.OpSetWatches
	OpSASL                 = jute.OpSASL
	OpGetEphemerals        = jute.OpGetEphemerals
	OpGetAllChildrenNumber = jute.OpGetAllChildrenNumber
	OpSetWatches2          = jute.OpSetWatches2
	OpAddWatch             = jute.OpAddWatch
	OpWhoAmI               = jute.OpWhoAmI
	OpCreateSession        = jute.OpCreateSession
	OpCloseSession         = jute.OpCloseSession
	OpError                = jute.OpError
)

// Reply codes.
const (
	CodeOK                      = jute.CodeOK
	CodeSystemError             = jute.CodeSystemError
	CodeRuntimeInconsistency    = jute.CodeRuntimeInconsistency
	CodeConnectionLoss          = jute.CodeConnectionLoss
	CodeMarshallingError        = jute.CodeMarshallingError
	CodeUnimplemented           = jute.CodeUnimplemented
	CodeBadArguments            = jute.CodeBadArguments
	CodeNewConfigNoQuorum       = jute.CodeNewConfigNoQuorum
	CodeReconfigInProgress      = jute.CodeReconfigInProgress
	CodeNoNode                  = jute.CodeNoNode
	CodeNoAuth                  = jute.CodeNoAuth
	CodeBadVersion              = jute.CodeBadVersion
	CodeNoChildrenForEphemerals = jute.CodeNoChildrenForEphemerals
	CodeNodeExists              = jute.CodeNodeExists
	CodeNotEmpty                = jute.CodeNotEmpty
	CodeSessionExpired          = jute.CodeSessionExpired
	CodeInvalidACL              = jute.CodeInvalidACL
	CodeAuthFailed              = jute.CodeAuthFailed
	CodeNotReadOnly             = jute.CodeNotReadOnly
	CodeNoWatcher               = jute.CodeNoWatcher
	CodeReconfigDisabled        = jute.CodeReconfigDisabled
	CodeRequireAuth             = jute.CodeRequireAuth
	CodeQuotaExceeded           = jute.CodeQuotaExceeded
)

// Reserved xids.
const (
	XidEvent = jute.XidEvent
	XidPing  = jute.XidPing
)

// Decoding errors.
var (
	ErrShort  = jute.ErrShort
	ErrLength = jute.ErrLength
	ErrNull   = jute.ErrNull
	ErrOp     = jute.ErrOp
)

// PasswordLen is the length of every session password.
const PasswordLen = jute.PasswordLen

// RequestHeaderLen is the length of a RequestHeader. No request is shorter.
const RequestHeaderLen = jute.RequestHeaderLen

// SyncConnected is the state in every event that a server sends.
const SyncConnected = jute.SyncConnected

// The modes of addWatch.
const (
	AddPersistent = jute.AddPersistent
	AddRecursive  = jute.AddRecursive
)

// The types of watches in checkWatches and removeWatches.
const (
	WatchChildren   = jute.WatchChildren
	WatchData       = jute.WatchData
	WatchAny        = jute.WatchAny
	WatchPersistent = jute.WatchPersistent
	WatchRecursive  = jute.WatchRecursive
)

// MultiEnd is the header that terminates the operations of a multi.
var MultiEnd = jute.MultiEnd
