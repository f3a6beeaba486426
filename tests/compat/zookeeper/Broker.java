import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.stream.IntStream;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Time;
import scala.Option;

/** A Kafka broker in ZooKeeper mode serves topics before and after each member is killed. */
public final class Broker {
    final KafkaServer server;
    final String address;

    Broker(String hosts) {
        var settings = new Properties();
        settings.putAll(Map.of(
            "broker.id", "1",
            "zookeeper.connect", hosts + "/kafka",
            "zookeeper.session.timeout.ms", "40000",
            "listeners", "PLAINTEXT://127.0.0.1:0",
            "log.dirs", "kafka-data",
            "auto.create.topics.enable", "false",
            "offsets.topic.replication.factor", "1",
            "offsets.topic.num.partitions", "1",
            "group.initial.rebalance.delay.ms", "0"));
        var config = KafkaConfig.fromProps(settings);
        server = new KafkaServer(config, Time.SYSTEM, Option.empty(), false);
        server.startup();
        address = "127.0.0.1:" + server.boundPort(new ListenerName("PLAINTEXT"));
    }

    void create(String topic) throws Exception {
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
        }
    }

    void delete(String topic) throws Exception {
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            admin.deleteTopics(List.of(topic)).all().get();
        }
        Checks.until("the topic is deleted", () -> !server.zkClient().topicExists(topic));
    }

    /** Sends a hundred messages, and expects the topic's consumer group to get exactly these. */
    void deliver(String topic, String label) throws Exception {
        var sent = IntStream.range(0, 100).mapToObj(number -> label + number).toList();
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", address, "group.id", topic, "auto.offset.reset", "earliest");
        var encoder = new StringSerializer();
        try (var producer = new KafkaProducer<>(settings, encoder, encoder)) {
            for (var message : sent) producer.send(new ProducerRecord<>(topic, message)).get();
        }
        var received = new ArrayList<String>();
        var decoder = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(settings, decoder, decoder)) {
            consumer.subscribe(List.of(topic));
            Checks.until("the messages arrive", () -> {
                consumer.poll(Duration.ofMillis(200)).forEach(one -> received.add(one.value()));
                return received.size() >= sent.size();
            });
            consumer.commitSync();
        }
        Checks.expect("messages of " + topic, received, sent);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler(Checks::fail);
        var broker = new Broker(arguments[0]);
        broker.create("before");
        broker.deliver("before", "a");

        Checks.awaitKills();

        broker.deliver("before", "b");
        broker.create("after");
        broker.deliver("after", "c");
        broker.delete("before");
        System.out.println("broker epoch " + broker.server.kafkaController().brokerEpoch());
        broker.server.shutdown();

        // A restarted broker reads its cluster id and topics back from the nodes.
        broker = new Broker(arguments[0]);
        broker.deliver("after", "d");
        broker.server.shutdown();
        System.exit(0);
    }
}
