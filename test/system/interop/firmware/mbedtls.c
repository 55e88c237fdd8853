#include <mbedtls/ssl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include "tls.h"

static mbedtls_ssl_config config;
static mbedtls_x509_crt trusted;
static mbedtls_ssl_context ssl;
static mbedtls_ssl_session session;
static bool has_session;

static int on_read(void *context, unsigned char *bytes, size_t size) {
  return socket_read(bytes, size);
}

static int on_write(void *context, const unsigned char *bytes, size_t size) {
  return socket_write(bytes, size);
}

static int on_random(void *context, unsigned char *bytes, size_t size) {
  return getrandom(bytes, size, 0) == (ssize_t)size ? 0 : -1;
}

// The file has the certificate and the key of the device, as PEM.
static void use_certificate(const char *file) {
  static mbedtls_x509_crt certificate;
  static mbedtls_pk_context key;
  mbedtls_x509_crt_init(&certificate);
  mbedtls_pk_init(&key);
  CHECK(mbedtls_x509_crt_parse_file(&certificate, file) == 0);
  CHECK(mbedtls_pk_parse_keyfile(&key, file, NULL) == 0);
  CHECK(mbedtls_ssl_conf_own_cert(&config, &certificate, &key) == 0);
}

void tls_init(tls_settings settings) {
  CHECK(!settings.is_tls13);
  mbedtls_x509_crt_init(&trusted);
  CHECK(mbedtls_x509_crt_parse_der(&trusted, settings.certificate, settings.certificate_size) == 0);
  mbedtls_ssl_config_init(&config);
  CHECK(mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM,
                                    MBEDTLS_SSL_PRESET_DEFAULT) == 0);
  mbedtls_ssl_conf_rng(&config, on_random, NULL);
  mbedtls_ssl_conf_ca_chain(&config, &trusted, NULL);
  if (settings.psk != NULL)
    CHECK(mbedtls_ssl_conf_psk(&config, (const unsigned char *)settings.psk, strlen(settings.psk),
                               (const unsigned char *)settings.psk_identity, strlen(settings.psk_identity)) == 0);
  const char *own_file = getenv("DEVICE_CERTIFICATE");
  if (own_file != NULL) use_certificate(own_file);
  mbedtls_ssl_conf_session_tickets(&config, settings.uses_tickets);
  mbedtls_ssl_session_init(&session);
}

bool tls_connect(void) {
  mbedtls_ssl_init(&ssl);
  CHECK(mbedtls_ssl_setup(&ssl, &config) == 0);
  mbedtls_ssl_set_bio(&ssl, NULL, on_write, on_read, NULL);
  if (has_session) CHECK(mbedtls_ssl_set_session(&ssl, &session) == 0);
  CHECK(mbedtls_ssl_handshake(&ssl) == 0);
  // mbedTLS does not report resumption, but a full handshake makes a new master secret.
  return has_session && memcmp(ssl.session->master, session.master, sizeof session.master) == 0;
}

size_t tls_read_record(unsigned char *bytes, size_t size) {
  int received = mbedtls_ssl_read(&ssl, bytes, size);
  CHECK(received > 0);
  return received;
}

void tls_write(const unsigned char *bytes, size_t size) {
  CHECK(mbedtls_ssl_write(&ssl, bytes, size) == (int)size);
}

void tls_close(void) {
  CHECK(mbedtls_ssl_get_session(&ssl, &session) == 0);
  has_session = true;
  mbedtls_ssl_close_notify(&ssl);
  mbedtls_ssl_free(&ssl);
}
