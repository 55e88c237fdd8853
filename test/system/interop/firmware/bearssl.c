#include <bearssl.h>
#include <string.h>
#include "tls.h"

static br_ssl_client_context client;
static br_x509_minimal_context default_validator;
static br_x509_decoder_context decoder;
static br_x509_knownkey_context pinned_key;
static br_sslio_context io;
static br_ssl_session_parameters previous;
static unsigned char buffer[BR_SSL_BUFSIZE_BIDI];

static int on_read(void *context, unsigned char *bytes, size_t size) {
  return socket_read(bytes, size);
}

static int on_write(void *context, const unsigned char *bytes, size_t size) {
  return socket_write(bytes, size);
}

void tls_init(tls_settings settings) {
  CHECK(!settings.is_tls13 && !settings.uses_tickets);
  br_x509_decoder_init(&decoder, NULL, NULL);
  br_x509_decoder_push(&decoder, settings.certificate, settings.certificate_size);
  br_x509_pkey *key = br_x509_decoder_get_pkey(&decoder);
  CHECK(key != NULL && key->key_type == BR_KEYTYPE_EC);
  br_x509_knownkey_init_ec(&pinned_key, &key->key.ec, BR_KEYTYPE_SIGN);
  br_ssl_client_init_full(&client, &default_validator, NULL, 0);
  br_ssl_engine_set_x509(&client.eng, &pinned_key.vtable);
  br_ssl_engine_set_buffer(&client.eng, buffer, sizeof buffer, true);
}

bool tls_connect(void) {
  CHECK(br_ssl_client_reset(&client, NULL, previous.session_id_len > 0));
  br_sslio_init(&io, &client.eng, on_read, NULL, on_write, NULL);
  // A flush runs the handshake.
  CHECK(br_sslio_flush(&io) == 0);
  br_ssl_session_parameters current;
  br_ssl_engine_get_session_parameters(&client.eng, &current);
  return memcmp(current.master_secret, previous.master_secret, sizeof current.master_secret) == 0;
}

size_t tls_read_record(unsigned char *bytes, size_t size) {
  int received = br_sslio_read(&io, bytes, size);
  CHECK(received > 0);
  return received;
}

void tls_write(const unsigned char *bytes, size_t size) {
  CHECK(br_sslio_write_all(&io, bytes, size) == 0);
  CHECK(br_sslio_flush(&io) == 0);
}

void tls_close(void) {
  br_ssl_engine_get_session_parameters(&client.eng, &previous);
  br_sslio_close(&io);
}
