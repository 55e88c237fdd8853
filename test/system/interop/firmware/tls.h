// What device.c and the file of a TLS stack need from each other. Each failure ends the program.
#include <stdbool.h>
#include <stddef.h>

#define CHECK(condition) ((condition) ? (void)0 : fail(__FILE__, __LINE__, #condition))
void fail(const char *file, int line, const char *condition);

int socket_read(unsigned char *bytes, size_t size);
int socket_write(const unsigned char *bytes, size_t size);

typedef struct {
  // The only trusted certificate, as DER.
  const unsigned char *certificate;
  size_t certificate_size;
  // A pre-shared key as text, or NULL. Only mbedtls.c uses it.
  const char *psk_identity;
  const char *psk;
  bool is_tls13;
  bool uses_tickets;
} tls_settings;

void tls_init(tls_settings settings);
// Offers the session of the previous connection. Returns whether the server resumed it.
bool tls_connect(void);
// Returns the size of the next record. The buffer must hold the largest one.
size_t tls_read_record(unsigned char *bytes, size_t size);
void tls_write(const unsigned char *bytes, size_t size);
// Saves the session, and sends close_notify.
void tls_close(void);
