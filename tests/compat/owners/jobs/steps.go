// Jobs that record their steps until the file `resume` exists.
package main

import (
	"context"
	"log"
	"os"
	"time"
)

func takeStep() {
	record, err := os.OpenFile("record", os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		log.Fatal(err)
	}
	defer record.Close()
	if _, err := record.WriteString("step\n"); err != nil {
		log.Fatal(err)
	}
}

func takeSteps(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		if _, err := os.Stat("resume"); err == nil {
			return
		}
		takeStep()
	}
}

func takeStepsDespiteLoss() { takeSteps(context.Background()) }

func endpoint() string { return os.Getenv("RINGFENCE_ENDPOINTS") }
