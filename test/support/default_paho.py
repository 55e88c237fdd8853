"""The Paho client of default-clients.ts. Only the library reconnects.

usage: default_paho.py PORT CLIENT_ID clean|persistent INTERVAL_MS TOPIC
"""
import itertools
import os
import sys
import threading
import time

import paho.mqtt.client as paho

port, client_id, is_clean, interval_ms = int(sys.argv[1]), sys.argv[2], sys.argv[3] == "clean", int(sys.argv[4])
topic = sys.argv[5]
subscribed = threading.Event()


def report(line):
    # One write keeps the lines of the two threads apart.
    os.write(1, f"{line}\n".encode())


def on_connect(client, _data, _flags, code):
    if code != 0:
        report(f"error {paho.connack_string(code)}")
    elif is_clean or not subscribed.is_set():
        client.subscribe(topic, 1)


client = paho.Client(client_id, clean_session=is_clean)
client.on_connect = on_connect
client.on_subscribe = lambda *_: subscribed.set()
client.on_message = lambda _client, _data, message: report(f"received {message.payload.decode()}")
client.connect("127.0.0.1", port)
client.loop_start()
subscribed.wait()
for number in itertools.count():
    report(f"published {number}")
    client.publish(topic, number, 1)
    time.sleep(interval_ms / 1000)
