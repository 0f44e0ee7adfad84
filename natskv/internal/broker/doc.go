// Package broker passes messages between NATS clients: it is the server's end of the core protocol.
// It knows nothing of buckets. A [Service] gets every message that clients publish, and may answer.
//
// The protocol consists of lines. This is a request and its answer, with "S" for the server:
//
//	S  INFO {"server_name":"revkv","max_payload":1048576, ...}
//	   CONNECT {"verbose":false,"no_responders":true, ...}
//	   SUB _INBOX.7f.* 1                      subscription 1
//	   PUB greet _INBOX.7f.a 5                the subject, where to answer, and the size
//	   hello
//	S  MSG _INBOX.7f.a 1 2                    for subscription 1
//	S  hi
//
// HPUB and HMSG are the same with headers, which are like those of HTTP:
//
//	S  HMSG _INBOX.7f.a 1 16 16               no subscription and no service wanted the message
//	S  NATS/1.0 503
//
// A subject consists of tokens with dots between them. In a subscription, the token '*' stands for
// any token, and '>' at the end for one or more. A subscription may name a queue group; of its
// members, one gets each message.
//
// # Files
//
//	broker.go    connections, and the way of a message
//	message.go   messages and their headers
//	routes.go    who has subscribed to a subject
//	conn.go      one connection
//	command.go   what clients send, and its limits
//	trace.go     what becomes of a message, for clients that ask
//	buffer.go    what is on its way to a client
//	pipe.go      connections within the process
package broker
