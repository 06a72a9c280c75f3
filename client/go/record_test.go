package quorate_test

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"testing"

	"quorate"
)

func ExampleJSON() {
	record, err := quorate.JSON("customer-7", map[string]any{"id": 1, "item": "nuts & bolts"})
	if err != nil {
		log.Fatal(err)
	}
	record.Headers = quorate.TextHeaders(map[string]string{"type": "order", "source": "shop"})
	fmt.Printf("%s %s %s\n", record.Key, record.Value, record.Headers)
	// Output: customer-7 {"id":1,"item":"nuts & bolts"} [{source shop} {type order}]
}

func TestJSONIsCompactAndValid(t *testing.T) {
	record, err := quorate.JSON("", json.RawMessage("[1,\n 12345678901234567890]"))
	if check(t, err); record.Key != nil || string(record.Value) != "[1,12345678901234567890]" {
		t.Errorf("%q with the key %q", record.Value, record.Key)
	}
	for _, value := range []any{json.RawMessage(`{"id":`), math.NaN(), func() {}} {
		_, err := quorate.JSON("k", value)
		expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
	}
}
