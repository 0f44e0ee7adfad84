package jserr

import "github.com/nats-io/nats.go/jetstream"

// The error codes of nats-server for which package jetstream has no JSErrCode constant. Those of
// consumers are in package consumer.
const (
	// Requests
	CodeInvalidJSON      jetstream.ErrorCode = 10025
	CodeNotEmptyRequest  jetstream.ErrorCode = 10038
	CodeRequiredAPILevel jetstream.ErrorCode = 10185

	// Streams
	CodeMemoryExceeded      jetstream.ErrorCode = 10028
	CodeStorageExceeded     jetstream.ErrorCode = 10047
	CodeInvalidConfig       jetstream.ErrorCode = 10052
	CodeStreamMismatch      jetstream.ErrorCode = 10056
	CodeMessageDelete       jetstream.ErrorCode = 10057
	CodeReplicasUnsupported jetstream.ErrorCode = 10074
	CodePurgeFailed         jetstream.ErrorCode = 10110
	CodeNegativeReplicas    jetstream.ErrorCode = 10133

	// Writes
	CodeWrongStream            jetstream.ErrorCode = 10060
	CodeWrongLastMessageID     jetstream.ErrorCode = 10070
	CodeStoreFailed            jetstream.ErrorCode = 10077
	CodeHeaderTooLarge         jetstream.ErrorCode = 10097
	CodeRollup                 jetstream.ErrorCode = 10111
	CodeTTLInvalid             jetstream.ErrorCode = 10165
	CodeTTLDisabled            jetstream.ErrorCode = 10166
	CodeCountersDisabled       jetstream.ErrorCode = 10168
	CodeMissingSubjectSequence jetstream.ErrorCode = 10193
	CodeSourceHeader           jetstream.ErrorCode = 10227

	// Atomic batches
	CodeBatchDisabled          jetstream.ErrorCode = 10174
	CodeBatchMissingSequence   jetstream.ErrorCode = 10175
	CodeBatchIncomplete        jetstream.ErrorCode = 10176
	CodeBatchUnsupportedHeader jetstream.ErrorCode = 10177
	CodeBatchInvalidID         jetstream.ErrorCode = 10179
	CodeBatchTooLarge          jetstream.ErrorCode = 10199
	CodeBatchInvalidCommit     jetstream.ErrorCode = 10200
	CodeBatchDuplicateID       jetstream.ErrorCode = 10201
	CodeTooManyBatches         jetstream.ErrorCode = 10210

	// Backups
	CodeSnapshotSubject  jetstream.ErrorCode = 10015
	CodeRestoreFailed    jetstream.ErrorCode = 10062
	CodeSnapshotFailed   jetstream.ErrorCode = 10064
	CodeRestoreNameInUse jetstream.ErrorCode = 10130
)
