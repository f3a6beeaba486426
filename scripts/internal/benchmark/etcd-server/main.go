// Command etcd is etcd's own server, of the release that go.mod names, since no registry has it as a program.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
