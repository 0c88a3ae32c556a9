import java.io.File;
import java.io.FileWriter;
import java.io.Writer;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.*;
import org.apache.flink.api.common.state.*;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.file.src.FileSource;
import org.apache.flink.connector.file.src.reader.TextLineInputFormat;
import org.apache.flink.core.fs.Path;
import org.apache.flink.runtime.state.*;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.streaming.api.operators.*;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;
import org.apache.flink.util.Collector;

/**
 * The loads of the benchmark "streaming" on Flink. loads.c describes them.
 *
 * The argument is the JobManager's HTTP port. For each line "LOAD ARGUMENT... SETTING=VALUE..." of
 * its input, the program submits a job and prints its id. The job's name is its folder.
 */
public class Loads {
    static final int TASKS = 3;
    static final int RECORD_BYTES = 128;
    static final long SLEEP_MIN_NS = 1_000_000;
    static final long CATCH_UP_MAX_NS = 5_000_000;

    public static void main(String[] arguments) throws Exception {
        Scanner lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            String[] words = lines.nextLine().split(" ");
            Configuration settings = new Configuration();
            for (String word : words) {
                String[] pair = word.split("=");
                if (pair.length == 2) {
                    settings.setString(pair[0], pair[1]);
                }
            }
            var env = StreamExecutionEnvironment.createRemoteEnvironment(
                    "127.0.0.1", Integer.parseInt(arguments[0]), settings);
            build(env.setParallelism(TASKS), words).sinkTo(new DiscardingSink<>());
            System.out.println(env.executeAsync().getJobID());
        }
    }

    static DataStream<Long> build(StreamExecutionEnvironment env, String[] words) {
        switch (words[0]) {
        case "groupby":
            Path folder = new Path(words[1]);
            var files = FileSource.forRecordStreamFormat(new TextLineInputFormat(), folder);
            return env.fromSource(files.build(), WatermarkStrategy.noWatermarks(), "rows")
                    .map(new Parser())
                    .keyBy(row -> row.f0, Types.STRING)
                    .transform("totals", Types.LONG, new Totals());
        case "latency":
            int records = Integer.parseInt(words[1]);
            return env.fromSequence(0, TASKS - 1)
                    .flatMap(new Schedule(records, Long.parseLong(words[2])))
                    .rebalance()
                    .flatMap(new Latencies(records));
        case "pressure":
            return env.fromSequence(0, 1L << 50)
                    .map(number -> new byte[RECORD_BYTES])
                    .rebalance()
                    .flatMap(new SlowConsumer(Long.parseLong(words[1])));
        default:
            throw new IllegalArgumentException("there is no load " + words[0]);
        }
    }

    static File file(RuntimeContext task, int index, String name) {
        return new File(task.getJobInfo().getJobName(), index + "/" + name);
    }

    static File file(RuntimeContext task, String name) {
        return file(task, task.getTaskInfo().getIndexOfThisSubtask(), name);
    }

    /** Waits for the other tasks, so that deploying the job is not measured. */
    static void startTogether(RuntimeContext task) throws Exception {
        Thread.sleep(300);
        file(task, "ready").createNewFile();
        for (int i = 0; i < TASKS; i++) {
            while (!file(task, i, "ready").exists()) {
                Thread.sleep(2);
            }
        }
    }

    static class Parser extends RichMapFunction<String, Tuple2<String, Long>> {
        final Tuple2<String, Long> row = new Tuple2<>();

        public Tuple2<String, Long> map(String line) throws Exception {
            if (row.f0 == null) {
                startTogether(getRuntimeContext());
            }
            int comma = line.lastIndexOf(',');
            row.f0 = line.substring(0, comma);
            row.f1 = Long.parseLong(line, comma + 1, line.length(), 10);
            return row;
        }
    }

    /** Keeps a count and a sum for each key, and writes them at the end of the input. */
    static class Totals extends AbstractStreamOperator<Long>
            implements OneInputStreamOperator<Tuple2<String, Long>, Long>, BoundedOneInput {
        final ValueStateDescriptor<long[]> descriptor =
                new ValueStateDescriptor<>("total", long[].class);
        transient ValueState<long[]> state;

        public void open() throws Exception {
            state = getPartitionedState(descriptor);
        }

        public void processElement(StreamRecord<Tuple2<String, Long>> row) throws Exception {
            // The heap backend returns its own array, so a change needs no update().
            long[] total = state.value();
            if (total == null) {
                total = new long[2];
                state.update(total);
            }
            total[0]++;
            total[1] += row.getValue().f1;
        }

        public void endInput() throws Exception {
            File result = file(getRuntimeContext(), "result");
            try (Writer out = Files.newBufferedWriter(result.toPath())) {
                getKeyedStateBackend().applyToAllKeys(VoidNamespace.INSTANCE,
                        VoidNamespaceSerializer.INSTANCE, descriptor, (key, entry) -> {
                            long[] total = entry.value();
                            out.write(key + "," + total[0] + "," + total[1] + "\n");
                        });
            }
            file(getRuntimeContext(), "done").createNewFile();
        }
    }

    static class Schedule extends RichFlatMapFunction<Long, byte[]> {
        final int records;
        final long periodNs;

        Schedule(int records, long periodNs) {
            this.records = records;
            this.periodNs = periodNs;
        }

        public void flatMap(Long index, Collector<byte[]> out) throws Exception {
            ByteBuffer record = ByteBuffer.allocate(RECORD_BYTES);
            startTogether(getRuntimeContext());
            long dueNs = (System.nanoTime() / periodNs + 1) * periodNs + periodNs * index / TASKS;
            for (int i = 0; i < records; i++) {
                while (dueNs > System.nanoTime()) {
                    LockSupport.parkNanos(dueNs - System.nanoTime());
                }
                out.collect(record.putLong(0, dueNs).array());
                dueNs += periodNs;
            }
        }
    }

    static class Latencies extends RichFlatMapFunction<byte[], Long> {
        final StringBuilder lines = new StringBuilder();
        int remaining;

        Latencies(int records) {
            remaining = records;
        }

        public void flatMap(byte[] record, Collector<Long> out) throws Exception {
            lines.append(System.nanoTime() - ByteBuffer.wrap(record).getLong()).append('\n');
            if (--remaining == 0) {
                Files.writeString(file(getRuntimeContext(), "result").toPath(), lines);
                file(getRuntimeContext(), "done").createNewFile();
            }
        }
    }

    static class SlowConsumer extends RichFlatMapFunction<byte[], Long>
            implements CheckpointedFunction {
        final long costNs;
        long busyUntilNs;
        long received;

        SlowConsumer(long costNs) {
            this.costNs = costNs;
        }

        public void flatMap(byte[] record, Collector<Long> out) {
            long nowNs = System.nanoTime();
            received++;
            busyUntilNs = Math.max(busyUntilNs, nowNs - CATCH_UP_MAX_NS) + costNs;
            if (busyUntilNs > nowNs + SLEEP_MIN_NS) {
                LockSupport.parkNanos(busyUntilNs - nowNs);
            }
        }

        public void initializeState(FunctionInitializationContext context) throws Exception {
            file(getRuntimeContext(), "ready").createNewFile();
        }

        public void snapshotState(FunctionSnapshotContext context) throws Exception {
            try (Writer out = new FileWriter(file(getRuntimeContext(), "result"), true)) {
                out.write(System.nanoTime() + " " + received + "\n");
            }
        }
    }
}
