import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/** Limits the settings of new topics as a hosted service does. */
public final class HostedPolicy implements CreateTopicPolicy {
    private static final Set<String> FREE = Set.of("cleanup.policy", "message.timestamp.type", "retention.ms");

    @Override
    public void validate(RequestMetadata request) {
        request.configs().forEach((key, value) -> {
            if (!request.topic().startsWith("__") && !allows(key, value)) {
                throw new PolicyViolationException(key + " must not be " + value);
            }
        });
    }

    private static boolean allows(String key, String value) {
        return switch (key) {
            case "segment.bytes" -> Long.parseLong(value) >= 50 << 20;
            case "segment.ms" -> Long.parseLong(value) >= 4 * 3_600_000;
            case "max.message.bytes" -> Long.parseLong(value) <= 8 << 20;
            default -> FREE.contains(key);
        };
    }

    @Override
    public void configure(Map<String, ?> settings) {}

    @Override
    public void close() {}
}
