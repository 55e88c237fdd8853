// A sleeping device with MQTT 3.1.1, which needs exactly one packet in each TLS record.
// It prints its backlog in the first wake, and publishes one message in each wake.
// usage: device PORT CERTIFICATE.der 1.2|1.3 id|ticket MESSAGES WAKES [PSK_IDENTITY PSK]
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "tls.h"

#define SEND(literal) tls_write((const unsigned char *)literal, sizeof literal - 1)

enum { CONNACK = 0x20, PUBLISH_QOS1 = 0x32, PUBACK = 0x40 };

typedef struct {
  const unsigned char *bytes;
  size_t size;
} packet_body;

static int descriptor;
static size_t wire_bytes;

void fail(const char *file, int line, const char *condition) {
  fprintf(stderr, "%s:%d: failed: %s\n", file, line, condition);
  exit(1);
}

int socket_read(unsigned char *bytes, size_t size) {
  int received = recv(descriptor, bytes, size, 0);
  if (received <= 0) return -1;
  wire_bytes += received;
  return received;
}

int socket_write(const unsigned char *bytes, size_t size) {
  int sent = send(descriptor, bytes, size, MSG_NOSIGNAL);
  if (sent > 0) wire_bytes += sent;
  return sent;
}

static void open_socket(int port) {
  struct sockaddr_in address = {
    .sin_family = AF_INET,
    .sin_port = htons(port),
    .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
  };
  descriptor = socket(AF_INET, SOCK_STREAM, 0);
  CHECK(connect(descriptor, (struct sockaddr *)&address, sizeof address) == 0);
  wire_bytes = 0;
}

static packet_body receive(unsigned char first_byte) {
  static unsigned char record[16384];
  size_t record_size = tls_read_record(record, sizeof record);
  CHECK(record[0] == first_byte);
  // Two bytes hold the length of any packet that fits into a record.
  size_t header_size = record[1] < 128 ? 2 : 3;
  size_t body_size = record[1] < 128 ? record[1] : record[1] - 128 + 128 * record[2];
  CHECK(record_size == header_size + body_size);
  return (packet_body){record + header_size, body_size};
}

static void print_message(void) {
  packet_body body = receive(PUBLISH_QOS1);
  size_t id_at = 2 + 256 * body.bytes[0] + body.bytes[1];
  size_t payload_at = id_at + 2;
  CHECK(payload_at <= body.size);
  printf("%.*s\n", (int)(body.size - payload_at), body.bytes + payload_at);
  unsigned char puback[] = {PUBACK, 2, body.bytes[id_at], body.bytes[id_at + 1]};
  tls_write(puback, sizeof puback);
}

static void wake(int port, int messages) {
  open_socket(port);
  bool is_resumed = tls_connect();
  // CONNECT with a persistent session and no keep alive.
  SEND("\x10\x13\0\4MQTT\4\0\0\0\0\7sleeper");
  CHECK(receive(CONNACK).bytes[1] == 0);
  for (int at = 0; at < messages; at++) print_message();
  // PUBLISH with QoS 1 and the packet id 1.
  SEND("\x32\x0e\0\5state\0\1awake");
  receive(PUBACK);
  // DISCONNECT
  SEND("\xe0\0");
  tls_close();
  close(descriptor);
  printf("%s handshake, %zu bytes\n", is_resumed ? "resumed" : "full", wire_bytes);
}

int main(int count, char **arguments) {
  static unsigned char certificate[4096];
  CHECK(count == 7 || count == 9);
  FILE *file = fopen(arguments[2], "rb");
  CHECK(file != NULL);
  tls_init((tls_settings){
    .certificate = certificate,
    .certificate_size = fread(certificate, 1, sizeof certificate, file),
    .psk_identity = count == 9 ? arguments[7] : NULL,
    .psk = count == 9 ? arguments[8] : NULL,
    .is_tls13 = strcmp(arguments[3], "1.3") == 0,
    .uses_tickets = strcmp(arguments[4], "ticket") == 0,
  });
  fclose(file);
  int port = atoi(arguments[1]);
  int messages = atoi(arguments[5]);
  int wakes = atoi(arguments[6]);
  for (int at = 0; at < wakes; at++) wake(port, at == 0 ? messages : 0);
}
