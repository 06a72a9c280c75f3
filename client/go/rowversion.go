package quorate

import (
	"context"
	"fmt"
)

// Its text is the same in all SDKs.
type versionParts struct {
	incarnation, offset uint64
	partition           int
}

func (v versionParts) String() string {
	if v.partition == 0 {
		return fmt.Sprintf("%d-%d", v.incarnation, v.offset)
	}
	return fmt.Sprintf("%d-%d-%d", v.incarnation, v.offset, v.partition)
}

func parseVersion(text string) (versionParts, *Error) {
	var v versionParts
	// The text that results shows whether all of it was understood.
	_, _ = fmt.Sscanf(text, "%d-%d-%d", &v.incarnation, &v.offset, &v.partition)
	if v.incarnation == 0 || v.partition < 0 || text != v.String() && text != v.String()+"-0" {
		return v, newError(ErrInvalid, "%q is not the version of a row, such as 65536-41", text)
	}
	return v, nil
}

// PutIfVersion sets the row of a key if the key is as a get has found it: its row has this [Found.Version], or with an
// empty version it has none. It fails with [ErrLogRecreated] if the version is of an earlier table, and otherwise with
// [ErrKeyMismatch].
func (t *Table) PutIfVersion(ctx context.Context, key string, value []byte, version string) (Appended, error) {
	return t.writeIfVersion(ctx, Put(key, value), version)
}

// DeleteIfVersion is like [Table.PutIfVersion], and removes the row.
func (t *Table) DeleteIfVersion(ctx context.Context, key, version string) (Appended, error) {
	return t.writeIfVersion(ctx, Delete(key), version)
}

func (t *Table) writeIfVersion(ctx context.Context, record Record, text string) (Appended, error) {
	key := string(record.Key)
	if text == "" {
		return t.Write(ctx, []Record{record}, AppendOptions{}, IfAbsent(key))
	}
	version, err := parseVersion(text)
	if err != nil {
		return Appended{}, err
	}
	condition := IfOffset(key, version.offset)
	condition.partition = &version.partition
	return t.Write(ctx, []Record{record}, AppendOptions{Incarnation: version.incarnation}, condition)
}
