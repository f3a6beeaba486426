package main

import (
	"bufio"
	"fmt"
	"log"
	"net/http"
	"time"
)

func main() {
	lock, err := http.Post("http://127.0.0.1:7601/v1/locks/nightly-job/hold", "", nil)
	if err != nil || lock.StatusCode != 200 {
		log.Fatal(err, lock)
	}
	lines := bufio.NewScanner(lock.Body)
	lines.Scan()
	fmt.Println("ours, with token", lines.Text())
	lost := func() { log.Fatal("lost") }
	silence := time.AfterFunc(6*time.Second, lost)
	go func() {
		for lines.Scan() {
			silence.Reset(6 * time.Second)
		}
		lost()
	}()
	time.Sleep(5 * time.Second) // Your work.
}
