package io.conduktor.connect.websocket;

import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigDef.Importance;
import org.apache.kafka.common.config.ConfigDef.Type;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.source.SourceConnector;

/**
 * Stands in for the connector that Twinfeed replaces, so that tests/cluster/connect_rest can ask a real worker about it. It has that
 * connector's name, keys and two error texts, as the recorded answers show them, and none of its code.
 */
public class WebSocketSourceConnector extends SourceConnector {
    static final String VERSION = "0";

    private Map<String, String> config;

    @Override
    public ConfigDef config() {
        return new ConfigDef()
            .define("websocket.url", Type.STRING, ConfigDef.NO_DEFAULT_VALUE, WebSocketSourceConnector::checkUrl, Importance.HIGH, "")
            .define("kafka.topic", Type.STRING, Importance.HIGH, "")
            .define("websocket.subscription.message", Type.STRING, null, Importance.MEDIUM, "")
            .define("websocket.reconnect.enabled", Type.BOOLEAN, true, Importance.MEDIUM, "")
            .define("websocket.reconnect.interval.ms", Type.LONG, 5000, Importance.MEDIUM, "")
            .define("websocket.headers", Type.STRING, null, Importance.LOW, "")
            .define("websocket.auth.token", Type.PASSWORD, null, Importance.MEDIUM, "")
            .define("websocket.message.queue.size", Type.INT, 10000, Importance.LOW, "")
            .define("websocket.connection.timeout.ms", Type.LONG, 30000, Importance.LOW, "")
            .define("websocket.reconnect.max.attempts", Type.INT, -1, Importance.MEDIUM, "")
            .define("websocket.reconnect.backoff.max.ms", Type.LONG, 60000, Importance.MEDIUM, "");
    }

    private static void checkUrl(String key, Object url) {
        if (url == null) {
            throw new ConfigException(key, null, "WebSocket URL cannot be null");
        }
        String scheme = url.toString().split(":", 2)[0];
        if (!List.of("ws", "wss").contains(scheme)) {
            throw new ConfigException(key, url, "WebSocket URL must use ws:// or wss:// scheme, got: " + scheme);
        }
    }

    @Override
    public void start(Map<String, String> config) {
        this.config = config;
    }

    @Override
    public Class<? extends Task> taskClass() {
        return WebSocketSourceTask.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int tasksMax) {
        return List.of(config);
    }

    @Override
    public void stop() {}

    @Override
    public String version() {
        return VERSION;
    }
}
