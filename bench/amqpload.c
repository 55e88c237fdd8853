// A load generator for AMQP 0-9-1 on loopback, for bench/amqp.mjs.
// Usage: amqpload PORT QUEUES TYPE WINDOW SECONDS
// Each durable queue has one connection that publishes persistent messages of 1,000 bytes, with at most WINDOW of them unconfirmed,
// and one that consumes with a prefetch of WINDOW and acknowledges each message. After SECONDS, it waits for the remaining confirms
// and deliveries, and prints JSON. It fails unless each message is confirmed, and arrives once, in order and unchanged.
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#define METHOD(class, method) ((class) << 16 | (method))
#define FAIL(...) (fprintf(stderr, __VA_ARGS__), fputc('\n', stderr), exit(1))

enum { METHOD_FRAME = 1, HEADER_FRAME = 2, BODY_FRAME = 3, FRAME_END = 0xce, FRAME_HEAD = 7 };
enum { BODY_BYTES = 1000, INPUT_BYTES = 1 << 18, BUCKET_NS = 100000, BUCKETS = 1000000, PATIENCE_MS = 60000 };

// The beginning of each body.
typedef struct {
  uint64_t number, sent_ns;
} Stamp;

typedef struct {
  int socket, is_producer, waits_to_write;
  char queue[32];
  uint8_t *input, *output;
  size_t input_end, output_start, output_end;
  // The last method that is neither a confirm nor a delivery, and its first fields.
  uint32_t answer;
  uint8_t answer_fields[64];
  // All messages up to `confirmed` are confirmed. The ring has the time of each later one, or 0 after its confirm.
  uint64_t sent, confirmed, *sent_ring;
  uint64_t received, delivery_tag;
} Client;

static int poller, window;
static size_t output_bytes;
static uint64_t now_ns, sent, confirmed, received;
static uint8_t body[BODY_BYTES];
static uint32_t confirm_times[BUCKETS], delivery_times[BUCKETS];

static uint64_t clock_ns(clockid_t clock) {
  struct timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec * 1000000000ull + time.tv_nsec;
}

static void record(uint32_t *histogram, uint64_t since_ns) {
  uint64_t bucket = (now_ns - since_ns) / BUCKET_NS;
  histogram[bucket < BUCKETS ? bucket : BUCKETS - 1]++;
}

static double p99_ms(const uint32_t *histogram) {
  int bucket = 0;
  for (uint64_t count = 0; count < sent * 0.99; bucket++) count += histogram[bucket];
  return bucket * (BUCKET_NS / 1e6);
}

// Writing

static void put(Client *client, const void *bytes, size_t length) {
  if (client->output_end + length > output_bytes) FAIL("the broker has exceeded the prefetch of %s", client->queue);
  memcpy(client->output + client->output_end, bytes, length);
  client->output_end += length;
}

static void put_number(Client *client, uint64_t value, int length) {
  uint64_t big_endian = htobe64(value);
  put(client, (uint8_t *)&big_endian + 8 - length, length);
}

static void put_text(Client *client, const char *text, int length_bytes) {
  put_number(client, strlen(text), length_bytes);
  put(client, text, strlen(text));
}

// Returns the start of the payload, for `end_frame`.
static size_t begin_frame(Client *client, int type, int channel) {
  put_number(client, (uint64_t)type << 48 | (uint64_t)channel << 32, FRAME_HEAD);
  return client->output_end;
}

static size_t begin_method(Client *client, uint32_t method) {
  size_t start = begin_frame(client, METHOD_FRAME, method >> 16 == 10 ? 0 : 1);
  put_number(client, method, 4);
  return start;
}

static void end_frame(Client *client, size_t start) {
  uint32_t length = htonl(client->output_end - start);
  memcpy(client->output + start - 4, &length, 4);
  put_number(client, FRAME_END, 1);
}

static void flush(Client *client) {
  size_t length = client->output_end - client->output_start;
  if (length == 0) return;
  ssize_t written = send(client->socket, client->output + client->output_start, length, MSG_DONTWAIT | MSG_NOSIGNAL);
  if (written < 0 && errno != EAGAIN) FAIL("cannot write: %s", strerror(errno));
  if (written > 0) client->output_start += written;
  int waits = client->output_start < client->output_end;
  if (!waits || client->output_start > output_bytes / 2) {
    client->output_end -= client->output_start;
    memmove(client->output, client->output + client->output_start, client->output_end);
    client->output_start = 0;
  }
  if (waits == client->waits_to_write) return;
  client->waits_to_write = waits;
  struct epoll_event event = {EPOLLIN | (waits ? EPOLLOUT : 0), {client}};
  epoll_ctl(poller, EPOLL_CTL_MOD, client->socket, &event);
}

static void publish(Client *client) {
  size_t frame = begin_method(client, METHOD(60, 40));
  put_number(client, 0, 3);  // ticket, default exchange
  put_text(client, client->queue, 1);
  put_number(client, 0, 1);
  end_frame(client, frame);
  frame = begin_frame(client, HEADER_FRAME, 1);
  put_number(client, METHOD(60, 0), 4);
  put_number(client, BODY_BYTES, 8);
  put_number(client, 0x100002, 3);  // delivery mode 2
  end_frame(client, frame);
  frame = begin_frame(client, BODY_FRAME, 1);
  Stamp stamp = {++client->sent, now_ns};
  put(client, &stamp, sizeof stamp);
  put(client, body, BODY_BYTES - sizeof stamp);
  end_frame(client, frame);
  client->sent_ring[client->sent % window] = now_ns;
  sent++;
}

// Reading

static uint64_t number_at(const uint8_t *bytes, int length) {
  uint64_t value = 0;
  while (length-- > 0) value = value << 8 | *bytes++;
  return value;
}

static void on_confirm(Client *client, uint64_t tag, int is_multiple) {
  if (tag <= client->confirmed || tag > client->sent) FAIL("%s has a confirm for the unknown tag %lu", client->queue, tag);
  for (uint64_t one = is_multiple ? client->confirmed + 1 : tag; one <= tag; one++) {
    uint64_t *sent_ns = &client->sent_ring[one % window];
    if (*sent_ns == 0) continue;
    record(confirm_times, *sent_ns);
    *sent_ns = 0;
    confirmed++;
  }
  while (client->confirmed < client->sent && client->sent_ring[(client->confirmed + 1) % window] == 0) client->confirmed++;
}

static void on_body(Client *client, const uint8_t *bytes, size_t length) {
  Stamp stamp;
  if (length != BODY_BYTES || memcmp(bytes + sizeof stamp, body, BODY_BYTES - sizeof stamp) != 0)
    FAIL("%s has changed a message", client->queue);
  memcpy(&stamp, bytes, sizeof stamp);
  if (stamp.number != ++client->received)
    FAIL("%s has delivered message %lu instead of %lu", client->queue, stamp.number, client->received);
  record(delivery_times, stamp.sent_ns);
  received++;
  size_t frame = begin_method(client, METHOD(60, 80));
  put_number(client, client->delivery_tag, 8);
  put_number(client, 0, 1);
  end_frame(client, frame);
}

static void on_method(Client *client, uint32_t method, const uint8_t *fields, size_t length) {
  switch (method) {
    case METHOD(60, 60):
      client->delivery_tag = number_at(fields + 1 + fields[0], 8);
      break;
    case METHOD(60, 80):
      on_confirm(client, number_at(fields, 8), fields[8] & 1);
      break;
    case METHOD(60, 120):
      FAIL("%s has refused a message", client->queue);
    case METHOD(10, 50):
    case METHOD(20, 40):
      FAIL("closed with %lu %.*s", number_at(fields, 2), fields[2], fields + 3);
    default:
      client->answer = method;
      memcpy(client->answer_fields, fields, length < sizeof client->answer_fields ? length : sizeof client->answer_fields);
  }
}

static void receive(Client *client) {
  ssize_t count = recv(client->socket, client->input + client->input_end, INPUT_BYTES - client->input_end, MSG_DONTWAIT);
  if (count < 0 && errno == EAGAIN) return;
  if (count <= 0) FAIL("the broker has closed a connection of %s", client->queue);
  const uint8_t *at = client->input, *end = at + client->input_end + count;
  while (end - at > FRAME_HEAD) {
    size_t length = number_at(at + 3, 4);
    const uint8_t *payload = at + FRAME_HEAD;
    if (length >= (size_t)(end - payload)) break;
    if (payload[length] != FRAME_END) FAIL("a frame has a wrong end");
    if (*at == METHOD_FRAME) on_method(client, number_at(payload, 4), payload + 4, length - 4);
    if (*at == BODY_FRAME) on_body(client, payload, length);
    at = payload + length + 1;
  }
  client->input_end = end - at;
  memmove(client->input, at, client->input_end);
}

// Serves the connections that are ready. Producers fill their windows until the time `end_ns`.
static void serve(uint64_t end_ns) {
  struct epoll_event events[256];
  int count = epoll_wait(poller, events, 256, PATIENCE_MS);
  if (count == 0) FAIL("the broker is silent: of %lu messages, %lu are confirmed and %lu delivered", sent, confirmed, received);
  for (int at = 0; at < count; at++) {
    Client *client = events[at].data.ptr;
    now_ns = clock_ns(CLOCK_MONOTONIC);
    receive(client);
    while (client->is_producer && now_ns < end_ns && client->sent - client->confirmed < (uint64_t)window) publish(client);
    flush(client);
  }
}

// Requests

static void await_answer(Client *client) {
  client->answer = 0;
  flush(client);
  while (client->answer == 0) serve(0);
}

static void ask(Client *client, size_t frame) {
  end_frame(client, frame);
  await_answer(client);
}

static void open_client(Client *client, int port) {
  struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {0}};
  client->input = malloc(INPUT_BYTES);
  client->output = malloc(output_bytes);
  client->sent_ring = calloc(window, sizeof(uint64_t));
  client->socket = socket(AF_INET, SOCK_STREAM, 0);
  if (connect(client->socket, (struct sockaddr *)&address, sizeof address) != 0) FAIL("cannot connect: %s", strerror(errno));
  setsockopt(client->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  epoll_ctl(poller, EPOLL_CTL_ADD, client->socket, &(struct epoll_event){EPOLLIN, {client}});
  put(client, "AMQP\0\0\x09\x01", 8);
  await_answer(client);
  size_t frame = begin_method(client, METHOD(10, 11));
  put_number(client, 0, 4);
  put_text(client, "PLAIN", 1);
  put(client, "\0\0\0\x0c\0guest\0guest", 16);
  put_text(client, "en_US", 1);
  ask(client, frame);
  // Takes the offered channel_max and frame_max, and turns heartbeats off.
  frame = begin_method(client, METHOD(10, 31));
  put(client, client->answer_fields, 6);
  put_number(client, 0, 2);
  end_frame(client, frame);
  frame = begin_method(client, METHOD(10, 40));
  put_text(client, "/", 1);
  put_number(client, 0, 2);
  ask(client, frame);
  frame = begin_method(client, METHOD(20, 10));
  put_number(client, 0, 1);
  ask(client, frame);
}

// Returns the number of messages in the queue.
static uint64_t declare(Client *client, const char *type) {
  size_t frame = begin_method(client, METHOD(50, 10));
  put_number(client, 0, 2);
  put_text(client, client->queue, 1);
  put_number(client, 2, 1);  // durable
  put_number(client, strlen("x-queue-type") + strlen(type) + 6, 4);
  put_text(client, "x-queue-type", 1);
  put(client, "S", 1);
  put_text(client, type, 4);
  ask(client, frame);
  return number_at(client->answer_fields + 1 + strlen(client->queue), 4);
}

static void select_confirms(Client *client) {
  size_t frame = begin_method(client, METHOD(85, 10));
  put_number(client, 0, 1);
  ask(client, frame);
}

static void consume(Client *client) {
  size_t frame = begin_method(client, METHOD(60, 10));
  put_number(client, window << 8, 7);  // size 0, count, not global
  ask(client, frame);
  frame = begin_method(client, METHOD(60, 20));
  put_number(client, 0, 2);
  put_text(client, client->queue, 1);
  put_text(client, "load", 1);
  put_number(client, 0, 5);  // flags, arguments
  ask(client, frame);
}

static void close_channel(Client *client) {
  size_t frame = begin_method(client, METHOD(20, 40));
  put_number(client, 200, 2);
  put_number(client, 0, 5);
  ask(client, frame);
}

int main(int count, char **words) {
  if (count != 6) FAIL("usage: amqpload PORT QUEUES TYPE WINDOW SECONDS");
  int port = atoi(words[1]), queues = atoi(words[2]);
  const char *type = words[3];
  window = atoi(words[4]);
  if (queues < 1 || window < 1 || window > 65535) FAIL("QUEUES must be positive, and WINDOW from 1 to 65535");
  output_bytes = (size_t)(window + 1) * (BODY_BYTES + 100) * 2;
  for (int at = 0; at < BODY_BYTES; at++) body[at] = rand();
  poller = epoll_create1(0);
  Client *producers = calloc(queues, sizeof(Client)), *consumers = calloc(queues, sizeof(Client));
  for (int at = 0; at < queues; at++) {
    snprintf(producers[at].queue, sizeof producers->queue, "load-%d", at);
    consumers[at] = producers[at];
    producers[at].is_producer = 1;
    open_client(&producers[at], port);
    if (declare(&producers[at], type) != 0) FAIL("%s is not empty", producers[at].queue);
    select_confirms(&producers[at]);
    open_client(&consumers[at], port);
    consume(&consumers[at]);
  }

  uint64_t start_ns = now_ns = clock_ns(CLOCK_MONOTONIC), start_cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
  for (int at = 0; at < queues; at++) {
    for (int one = 0; one < window; one++) publish(&producers[at]);
    flush(&producers[at]);
  }
  uint64_t end_ns = start_ns + atof(words[5]) * 1e9;
  while (confirmed < sent || received < sent) serve(end_ns);
  double took_ns = now_ns - start_ns, cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID) - start_cpu_ns;

  // A message whose acknowledgement had no effect returns to its queue when the channel closes. A quorum queue of RabbitMQ
  // also returns messages if the channel closes immediately after their acknowledgements.
  sleep(1);
  for (int at = 0; at < queues; at++) close_channel(&consumers[at]);
  for (int at = 0; at < queues; at++)
    if (declare(&producers[at], type) != 0) FAIL("%s still has messages", producers[at].queue);
  printf("{\"messages\":%lu,\"perSecond\":%.0f,\"confirmP99Ms\":%.1f,\"deliveryP99Ms\":%.1f,\"generatorShare\":%.3f}\n", sent,
         sent / took_ns * 1e9, p99_ms(confirm_times), p99_ms(delivery_times), cpu_ns / took_ns);
}
