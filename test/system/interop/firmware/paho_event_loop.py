"""Paho resumes a session, and prints its backlog. As in Home Assistant, it reads only when asyncio finds its socket readable.

usage: paho_event_loop.py URL CERTIFICATE.pem MESSAGES
"""
import asyncio
import sys
from urllib.parse import urlparse

import paho.mqtt.client as paho

url, certificate, count = urlparse(sys.argv[1]), sys.argv[2], int(sys.argv[3])
loop = asyncio.new_event_loop()
payloads = []


def on_message(client, _data, message):
    payloads.append(message.payload.decode())
    if len(payloads) == count:
        loop.call_soon(client.disconnect)


client = paho.Client("sleeper", clean_session=False, transport="websockets" if url.scheme in ("ws", "wss") else "tcp")
if url.scheme in ("tls", "wss"):
    client.tls_set(certificate)
client.on_socket_open = lambda _client, _data, socket: loop.add_reader(socket, client.loop_read)
client.on_socket_close = lambda _client, _data, socket: loop.remove_reader(socket)
client.on_socket_register_write = lambda _client, _data, socket: loop.add_writer(socket, client.loop_write)
client.on_socket_unregister_write = lambda _client, _data, socket: loop.remove_writer(socket)
client.on_message = on_message
client.on_disconnect = lambda *_: loop.stop()
client.connect(url.hostname, url.port)
loop.call_later(30, lambda: sys.exit(f"stalled after {len(payloads)} messages"))
loop.run_forever()
print(*payloads, sep="\n")
