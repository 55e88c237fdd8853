// Paho for C resumes a session, and prints its backlog.
// usage: paho URL CERTIFICATE.pem MESSAGES
#include <MQTTClient.h>
#include <stdio.h>
#include <stdlib.h>

// Shorter than the keep alive, because a PINGRESP can continue a stalled client.
enum { PATIENCE_MS = 30000 };

static void check(int code) {
  if (code == MQTTCLIENT_SUCCESS) return;
  fprintf(stderr, "error %d: %s\n", code, MQTTClient_strerror(code));
  exit(1);
}

int main(int count, char **arguments) {
  MQTTClient client;
  MQTTClient_SSLOptions tls = MQTTClient_SSLOptions_initializer;
  tls.trustStore = arguments[2];
  MQTTClient_connectOptions options = MQTTClient_connectOptions_initializer;
  options.cleansession = 0;
  options.ssl = &tls;
  check(MQTTClient_create(&client, arguments[1], "sleeper", MQTTCLIENT_PERSISTENCE_NONE, NULL));
  check(MQTTClient_connect(client, &options));
  for (int at = 0; at < atoi(arguments[3]); at++) {
    char *topic;
    int topic_size;
    MQTTClient_message *message;
    check(MQTTClient_receive(client, &topic, &topic_size, &message, PATIENCE_MS));
    if (message == NULL) {
      fprintf(stderr, "stalled after %d messages\n", at);
      return 1;
    }
    printf("%.*s\n", message->payloadlen, (char *)message->payload);
    MQTTClient_freeMessage(&message);
    MQTTClient_free(topic);
  }
  check(MQTTClient_disconnect(client, PATIENCE_MS));
}
