package io.conduktor.connect.websocket;

import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** The task of the stand-in: a feed that says nothing. */
public class WebSocketSourceTask extends SourceTask {
    /** The worker polls again at once, and pauses or stops a task only between two polls. */
    private static final long POLL_MS = 20;

    @Override
    public void start(Map<String, String> config) {}

    @Override
    public List<SourceRecord> poll() throws InterruptedException {
        Thread.sleep(POLL_MS);
        return null;
    }

    @Override
    public void stop() {}

    @Override
    public String version() {
        return WebSocketSourceConnector.VERSION;
    }
}
