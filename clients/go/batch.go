// Batches of operations on one region.

package muster

import (
	"encoding/binary"
	"fmt"
)

// batchBytesMax limits the encoded requests of one batch.
const batchBytesMax = 64 << 10

// Op is one operation of a batch. Create it with ReadOp, WriteOp, AddOp or SwapOp.
type Op struct {
	command byte
	payload []byte
}

// ReadOp reads length bytes at offset.
func ReadOp(offset uint64, length uint32) Op {
	return Op{cmdRead, binary.BigEndian.AppendUint32(encodeUint64s(offset), length)}
}

// WriteOp writes data at offset.
func WriteOp(offset uint64, data []byte) Op {
	return Op{cmdWrite, append(encodeUint64s(offset), data...)}
}

// AddOp is like Cluster.Add.
func AddOp(offset uint64, delta int64) Op { return Op{cmdAdd, encodeUint64s(offset, uint64(delta))} }

// SwapOp is like Cluster.Swap.
func SwapOp(offset, expected, next uint64) Op {
	return Op{cmdCAS, encodeUint64s(offset, expected, next)}
}

// Result is the outcome of one operation of a batch.
type Result struct {
	// Data is set by ReadOp.
	Data []byte
	// Value is set by AddOp and SwapOp.
	Value uint64
	Err   error
}

// Batch runs operations on one region in order, in one round trip and without interleaving other clients. A
// failed operation does not stop or undo the others. In that case Batch returns all results and the first error.
func (c *Cluster) Batch(handle Handle, ops ...Op) ([]Result, error) {
	var frames []byte
	for _, op := range ops {
		frames = append(frames, frame(op.command, handle, 0, op.payload)...)
	}
	if len(frames) > batchBytesMax {
		return nil, &Error{
			Code: "INVALID", Message: "the batch is too large",
			Details:    fmt.Sprintf("its requests have %d bytes, and the limit is %d", len(frames), batchBytesMax),
			Suggestion: "split the operations into several batches",
		}
	}
	rest, err := c.memory.call(cmdBatch, handle, frames)
	if err != nil {
		return nil, err
	}
	results := make([]Result, len(ops))
	for i, op := range ops {
		if len(rest) < headerBytes || uint64(len(rest)-headerBytes) < uint64(binary.BigEndian.Uint32(rest[16:])) {
			return nil, &Error{Code: "NETWORK", Message: "malformed response to a batch"}
		}
		end := headerBytes + int(binary.BigEndian.Uint32(rest[16:]))
		payload := rest[headerBytes:end:end]
		switch {
		case rest[5] == cmdError:
			results[i].Err = decodeError(payload)
		case op.command == cmdRead:
			results[i].Data = payload
		default:
			results[i].Value, _ = decodeUint64(payload, nil)
		}
		if err == nil {
			err = results[i].Err
		}
		rest = rest[end:]
	}
	return results, err
}
