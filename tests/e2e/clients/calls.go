// Makes one client call per input line and prints the result. Driven by clients.test.ts.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"muster"
)

func main() {
	timeout, _ := time.ParseDuration(os.Getenv("TIMEOUT_SECONDS") + "s")
	cluster, err := muster.Connect(muster.Options{Timeout: timeout})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	var region muster.Handle
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		word, text, _ := strings.Cut(lines.Text(), " ")
		result := "ok"
		switch word {
		case "alloc":
			region, err = cluster.Alloc(64, muster.Region{Lease: 10 * time.Minute, Persist: true, Node: "nas"})
		case "twice":
			region, err = cluster.Alloc(64, muster.Region{Lease: 10 * time.Minute, Replicas: 2, Node: "nas"})
		case "gpu":
			region, err = cluster.Alloc(64, muster.Region{Lease: 10 * time.Minute, GPU: true})
		case "write":
			err = cluster.Write(region, 0, []byte(text))
		case "read":
			read := make([]byte, 5)
			err = cluster.Read(region, 0, read)
			result = string(read)
		case "add":
			var sum uint64
			sum, err = cluster.Add(region, 8, 1)
			result = fmt.Sprint(sum)
		}
		var musterErr *muster.Error
		if errors.As(err, &musterErr) {
			result = musterErr.Code
			log.Print(err)
		}
		fmt.Println(result)
	}
}
