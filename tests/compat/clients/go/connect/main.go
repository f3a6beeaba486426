// Connects once for each line of input, which has variables as JSON, and prints the result.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"ringfence"
)

func main() {
	for input := json.NewDecoder(os.Stdin); ; {
		var variables map[string]string
		if input.Decode(&variables) != nil {
			return
		}
		os.Clearenv()
		for name, value := range variables {
			os.Setenv(name, value)
		}
		if client, err := ringfence.Connect(context.Background(), ringfence.WithTimeout(time.Second)); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			client.Close()
			fmt.Println("it works")
		}
	}
}
