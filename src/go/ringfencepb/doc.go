// Package ringfencepb has the generated messages and stubs of Ringfence's gRPC API.
package ringfencepb
