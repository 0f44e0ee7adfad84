package consumer

import (
	"fmt"
	"net/http"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
)

// The error codes of nats-server for consumers for which package jetstream has no constant.
const (
	CodeDurableNameMismatch jetstream.ErrorCode = 10017
	CodeDurableNameMissing  jetstream.ErrorCode = 10018
	CodeFilterMismatch      jetstream.ErrorCode = 10131

	codeDeliverWildcards      jetstream.ErrorCode = 10079
	codePushMaxWaiting        jetstream.ErrorCode = 10080
	codeDeliverCycle          jetstream.ErrorCode = 10081
	codeMaxAckPendingPolicy   jetstream.ErrorCode = 10082
	codeHeartbeatTooShort     jetstream.ErrorCode = 10083
	codeHeartbeatNeedsPush    jetstream.ErrorCode = 10088
	codeFlowControlNeedsPush  jetstream.ErrorCode = 10089
	codeFilterNotSubset       jetstream.ErrorCode = 10093
	codeInvalidPolicy         jetstream.ErrorCode = 10094
	codeDescriptionTooLong    jetstream.ErrorCode = 10107
	codeFlowControlHeartbeats jetstream.ErrorCode = 10108
	codeInvalidDeliverSubject jetstream.ErrorCode = 10112
	codeMaxDeliverBackOff     jetstream.ErrorCode = 10116
	codeMetadataTooLarge      jetstream.ErrorCode = 10135
	codeNegativeAckWait       jetstream.ErrorCode = 10183
	codeNegativeBackOff       jetstream.ErrorCode = 10184
	codePinnedTTL             jetstream.ErrorCode = 10197
)

// BadRequest returns an API error with status 400.
func BadRequest(code jetstream.ErrorCode, description string) error {
	return jserr.New(http.StatusBadRequest, code, description)
}

// Invalid returns the generic error of nats-server for a consumer that it cannot create or update.
func Invalid(format string, args ...any) error {
	return jserr.New(http.StatusInternalServerError, jetstream.JSErrCodeConsumerCreate, fmt.Sprintf(format, args...))
}
