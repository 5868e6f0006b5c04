package lines

import (
	"sync"
	"time"
)

// Inbox keeps what a member of a group has read until the next poll.
type Inbox struct {
	mutex      sync.Mutex
	records    []Record
	partitions []int32
}

func (inbox *Inbox) Assign(partitions []int32) {
	inbox.mutex.Lock()
	defer inbox.mutex.Unlock()
	inbox.partitions = partitions
}

func (inbox *Inbox) Add(record Record) {
	inbox.mutex.Lock()
	defer inbox.mutex.Unlock()
	inbox.records = append(inbox.records, record)
}

// Poll returns the answer to a poll, and the offset after its records for each of their partitions.
func (inbox *Inbox) Poll(ms int) (any, map[int32]int64) {
	time.Sleep(time.Duration(ms) * time.Millisecond)
	inbox.mutex.Lock()
	defer inbox.mutex.Unlock()
	records, ends := append([]Record{}, inbox.records...), map[int32]int64{}
	inbox.records = nil
	for _, each := range records {
		ends[each.Partition] = each.Offset + 1
	}
	return map[string]any{"records": records, "partitions": append([]int32{}, inbox.partitions...)}, ends
}
