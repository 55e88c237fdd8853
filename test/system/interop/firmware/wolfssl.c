#include <wolfssl/options.h>
#include <wolfssl/ssl.h>
#include "tls.h"

static WOLFSSL_CTX *config;
static WOLFSSL *ssl;
static WOLFSSL_SESSION *session;

static int on_read(WOLFSSL *connection, char *bytes, int size, void *context) {
  return socket_read((unsigned char *)bytes, size);
}

static int on_write(WOLFSSL *connection, char *bytes, int size, void *context) {
  return socket_write((unsigned char *)bytes, size);
}

void tls_init(tls_settings settings) {
  CHECK(wolfSSL_Init() == WOLFSSL_SUCCESS);
  config = wolfSSL_CTX_new(settings.is_tls13 ? wolfTLSv1_3_client_method() : wolfTLSv1_2_client_method());
  CHECK(wolfSSL_CTX_load_verify_buffer(config, settings.certificate, settings.certificate_size,
                                       WOLFSSL_FILETYPE_ASN1) == WOLFSSL_SUCCESS);
  wolfSSL_CTX_SetIORecv(config, on_read);
  wolfSSL_CTX_SetIOSend(config, on_write);
  if (settings.uses_tickets) CHECK(wolfSSL_CTX_UseSessionTicket(config) == WOLFSSL_SUCCESS);
}

bool tls_connect(void) {
  ssl = wolfSSL_new(config);
  if (session) CHECK(wolfSSL_set_session(ssl, session) == WOLFSSL_SUCCESS);
  int result = wolfSSL_connect(ssl);
  if (result != WOLFSSL_SUCCESS)
    fail(__FILE__, __LINE__, wolfSSL_ERR_reason_error_string(wolfSSL_get_error(ssl, result)));
  return wolfSSL_session_reused(ssl);
}

size_t tls_read_record(unsigned char *bytes, size_t size) {
  int received = wolfSSL_read(ssl, bytes, size);
  CHECK(received > 0);
  return received;
}

void tls_write(const unsigned char *bytes, size_t size) {
  CHECK(wolfSSL_write(ssl, bytes, size) == (int)size);
}

void tls_close(void) {
  wolfSSL_SESSION_free(session);
  session = wolfSSL_get1_session(ssl);
  wolfSSL_shutdown(ssl);
  wolfSSL_free(ssl);
}
