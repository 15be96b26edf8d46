package io.conduktor.connect.websocket;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.WebSocket;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** The task of the stand-in: one connection to a feed on loopback, without reconnects. Any other feed is silent. */
public class WebSocketSourceTask extends SourceTask implements WebSocket.Listener {
    /** The worker polls again at once, and pauses or stops a task only between two polls. */
    private static final long POLL_MS = 20;

    private final BlockingQueue<SourceRecord> records = new LinkedBlockingQueue<>();
    private final StringBuilder message = new StringBuilder();
    private CompletableFuture<WebSocket> connection = new CompletableFuture<>();
    private String topic;

    @Override
    public void start(Map<String, String> config) {
        topic = config.get("kafka.topic");
        String url = config.get("websocket.url");
        if (url.startsWith("ws://127.0.0.1:")) {
            connection = HttpClient.newHttpClient().newWebSocketBuilder().buildAsync(URI.create(url), this);
        }
    }

    @Override
    public CompletionStage<?> onText(WebSocket socket, CharSequence part, boolean last) {
        message.append(part);
        if (last) {
            records.add(new SourceRecord(Map.of(), Map.of(), topic, null, null, null, Schema.STRING_SCHEMA, message.toString(),
                System.currentTimeMillis()));
            message.setLength(0);
        }
        socket.request(1);
        return null;
    }

    @Override
    public List<SourceRecord> poll() throws InterruptedException {
        SourceRecord first = records.poll(POLL_MS, TimeUnit.MILLISECONDS);
        if (first == null) {
            return null;
        }
        List<SourceRecord> batch = new ArrayList<>(List.of(first));
        records.drainTo(batch);
        return batch;
    }

    @Override
    public void stop() {
        connection.thenAccept(WebSocket::abort);
    }

    @Override
    public String version() {
        return WebSocketSourceConnector.VERSION;
    }
}
