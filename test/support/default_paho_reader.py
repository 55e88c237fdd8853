"""The Paho subscriber of default-fleet.ts. Without a filter, it relies on its stored session.

usage: default_paho_reader.py PORT CLIENT_ID [FILTER]
"""
import sys

import paho.mqtt.client as paho

port, client_id, filters = int(sys.argv[1]), sys.argv[2], sys.argv[3:]


def on_connect(client, _data, _flags, code):
    if code == 0 and filters:
        client.subscribe(filters[0], 1)


def on_subscribe(*_):
    filters.clear()
    print("subscribed", flush=True)


client = paho.Client(client_id, clean_session=False)
client.on_connect = on_connect
client.on_subscribe = on_subscribe
client.on_message = lambda _client, _data, message: print(message.topic, message.payload.decode(), flush=True)
client.connect("127.0.0.1", port)
client.loop_forever()
