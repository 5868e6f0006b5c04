// Package lines has what the Go programs share: requests and answers as lines.
package lines

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"
)

const commandTimeout = 60 * time.Second

// Servers are the brokers: the argument of a program.
var Servers = strings.Split(os.Args[1], ",")

type Request struct {
	Action, Topic, Compression, Group, Protocol string
	ID                                          string
	Records                                     []Record
	Idempotent, Commits                         bool
	Partition, Partitions                       int32
	Replicas                                    int16
	Offset, Timestamp                           int64
	Count, Ms                                   int
	Config                                      map[string]*string
}

type Record struct {
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Timestamp int64     `json:"timestamp"`
	Key       *string   `json:"key"`
	Value     *string   `json:"value"`
	Headers   []*Header `json:"headers"`
}

type Header [2]*string

// Serve answers each line of the input.
func Serve(act func(context.Context, Request) (any, error)) {
	input := bufio.NewReader(os.Stdin)
	for {
		line, err := input.ReadBytes('\n')
		if err != nil {
			return
		}
		var asked Request
		answer := map[string]any{}
		if err := json.Unmarshal(line, &asked); err != nil {
			panic(err)
		}
		ctx, stop := context.WithTimeout(context.Background(), commandTimeout)
		if result, err := act(ctx, asked); err != nil {
			answer["error"] = err.Error()
		} else {
			answer["answer"] = result
		}
		stop()
		text, err := json.Marshal(answer)
		if err != nil {
			panic(err)
		}
		fmt.Println(string(text))
	}
}

// BytesOf reads a string of JSON, in which each character is one byte.
func BytesOf(text *string) []byte {
	if text == nil {
		return nil
	}
	bytes := []byte{}
	for _, character := range *text {
		bytes = append(bytes, byte(character))
	}
	return bytes
}

func TextOf(bytes []byte) *string {
	if bytes == nil {
		return nil
	}
	characters := make([]rune, len(bytes))
	for at, each := range bytes {
		characters[at] = rune(each)
	}
	text := string(characters)
	return &text
}
