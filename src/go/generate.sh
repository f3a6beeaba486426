#!/usr/bin/env bash
# Writes the package ringfencepb into the given directory, by default this one. Needs protoc.
set -euo pipefail
cd "$(dirname "$0")"
out=${1:-.}
GOBIN=$(mktemp -d)
export GOBIN PATH=$GOBIN:$PATH
trap 'rm -r "$GOBIN"' EXIT

go install google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12
go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2
arguments=(--go{,-grpc}_out="$out" --go{,-grpc}_opt=module=ringfence)
for file in ringfence/v1/{access,cluster,common,election,kv,lock,session,watch}.proto; do
    arguments+=(--go{,-grpc}_opt="M$file=ringfence/ringfencepb;ringfencepb" "$file")
done
protoc -I ../../proto "${arguments[@]}"
# Without its version, every protoc gives the same files.
sed -i -E '/^\/\/ [-[:space:]]+protoc +/d' "$out"/ringfencepb/*.pb.go
