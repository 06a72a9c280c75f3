import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.utils.Utils;

/** Checks that Kafka's own client finds the same records as a node in the batches of packing/tests/mutations.rs. */
public final class Decode {
    /** A protobuf message. */
    private static final class Message extends ByteArrayOutputStream {
        void varint(long value) {
            for (; (value & ~0x7fL) != 0; value >>>= 7) write((int) value | 0x80);
            write((int) value);
        }

        void number(int field, long value) {
            write(field << 3);
            varint(value);
        }

        void bytes(int field, byte[] content) {
            write(field << 3 | 2);
            varint(content.length);
            writeBytes(content);
        }

        void unlessEmpty(int field, byte[] content) {
            if (content != null && content.length > 0) bytes(field, content);
        }
    }

    /** The message quorate.v1.Record. */
    private static byte[] encode(Record record) {
        var out = new Message();
        out.unlessEmpty(1, Utils.toNullableArray(record.value()));
        if (record.hasKey()) out.bytes(2, Utils.toArray(record.key()));
        for (var header : record.headers()) {
            var content = new Message();
            content.unlessEmpty(1, header.key().getBytes(StandardCharsets.UTF_8));
            content.unlessEmpty(2, header.value());
            if (header.value() == null) content.number(3, 1);
            out.bytes(3, content.toByteArray());
        }
        if (!record.hasValue() && record.hasKey()) out.number(4, 1);
        out.number(5, record.timestamp() << 1 ^ record.timestamp() >> 63);
        if (!record.hasValue() && !record.hasKey()) out.number(6, 1);
        return out.toByteArray();
    }

    private static void compare(ByteBuffer batches, ByteBuffer expected) {
        var plain = new Message();
        long offset = 0;
        for (var batch : MemoryRecords.readableRecords(batches).batches()) {
            batch.ensureValid();
            for (Record record : batch) {
                if (record.offset() != offset++) throw new IllegalStateException("its offsets differ");
                plain.bytes(1, encode(record));
            }
        }
        if (!ByteBuffer.wrap(plain.toByteArray()).equals(expected)) throw new IllegalStateException("its records differ");
    }

    private static ByteBuffer next(ByteBuffer rest) {
        var content = new byte[rest.getInt()];
        rest.get(content);
        return ByteBuffer.wrap(content);
    }

    public static void main(String[] arguments) throws IOException {
        var rest = ByteBuffer.wrap(Files.readAllBytes(Path.of(arguments[0])));
        int batches = 0;
        int failures = 0;
        for (; rest.hasRemaining(); batches++) {
            try {
                compare(next(rest), next(rest));
            } catch (RuntimeException error) {
                System.out.printf("batch %d: %s (%s)%n", batches, error, error.getCause());
                failures++;
            }
        }
        System.out.printf("java: %d of %d batches differ%n", failures, batches);
        System.exit(failures > 0 || batches == 0 ? 1 : 0);
    }
}
