// A tour of the Go client. The end-to-end tests run it against a real cluster and check its output.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"log"

	"muster"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func code(err error) string {
	var apiError *muster.Error
	if errors.As(err, &apiError) {
		return apiError.Code
	}
	return fmt.Sprint(err)
}

func main() {
	cluster := must(muster.Connect(muster.Options{}))
	defer cluster.Close()
	p := must(cluster.Alloc(1024, muster.Region{Label: "tour"}))
	text := make([]byte, 5)
	fmt.Println(code(cluster.Write(p, 16, []byte("hello"))), code(cluster.Read(p, 16, text)), string(text))
	must(cluster.Add(p, 0, 5))
	fmt.Println(must(cluster.Add(p, 0, -2)), must(cluster.Swap(p, 0, 3, 9)))
	fmt.Println(code(cluster.Write(p, 1020, []byte("too long"))))

	large := bytes.Repeat([]byte("0123456789abcdef"), 20<<16)
	read := make([]byte, len(large))
	fmt.Println(code(cluster.Resize(p, uint64(len(large)))), code(cluster.Write(p, 0, large)), code(cluster.Read(p, 0, read)))
	region := must(cluster.Stat(p))
	fmt.Println(bytes.Equal(large, read), region.Size, region.Label)
	fmt.Println(code(cluster.Free(p)), code(cluster.Free(p)))

	nodes := must(cluster.MemoryNodes())
	p = must(cluster.Alloc(64, muster.Region{Node: "cpus>=1 " + nodes[0].Name}))
	results, err := cluster.Batch(p,
		muster.WriteOp(8, []byte("batch")), muster.AddOp(0, 7), muster.SwapOp(0, 7, 1), muster.AddOp(64, 1), muster.ReadOp(8, 5))
	fmt.Println(len(nodes), nodes[0].Name, nodes[0].FreeBytes > 0, code(err), results[2].Value, string(results[4].Data))

	job := must(cluster.Spawn(muster.Task{"command": []string{"sh", "-c", "echo yes; exit 3"}}))
	fmt.Println(must(job.Wait()), string(must(job.Output("stdout"))))
}
