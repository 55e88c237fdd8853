/** Examples for the help. Each belongs to the last command of godwit in its line. */
const examples = `
godwit acl test lamp-7 pub lamps/7/state --config godwit.yaml
godwit acl test lamp-7 sub 'lamps/#' --client lamp-7 --acl-file mosquitto.acl
godwit acl ls --config godwit.yaml
godwit acl ls --search lamp-7
godwit acl ls --acl-file mosquitto.acl --json
godwit acl set allow write 'lamps/%u/#' --group lamps --config godwit.yaml
godwit acl set allow read 'lamps/#' --user ann --config godwit.yaml
godwit acl set allow publish 'lamps/7/#' --user lamp-7 --stored
godwit acl set deny receive lamps/+/key --everybody --rule 2 --config godwit.yaml
godwit acl rm 2 --config godwit.yaml --yes
godwit backup create ./backups
godwit backup create /mnt/backups --data /var/lib/godwit --json
godwit backup verify ./backups/20260131T020000.000Z
godwit backup ls ./backups
godwit bans add --client lamp-7 --for 1h --reason 'floods the broker'
godwit bans add --user anna
godwit bans add --address 192.0.2.0/24 --tenant north
godwit bans ls --search lamp
godwit bans rm --client lamp-7
godwit bans loops
godwit bench pub -C 100000 -q 1
godwit bench pub --mode fanout -S 100 --size 1000
godwit bench sub -t 'lamps/#' --seconds 60
godwit bench conn -n 5000 --hold 30
godwit bench latency --rate 5000 --seconds 30 --json
godwit bindings add orders orders.new --routing-key '*.new'
godwit bindings add amq.headers reports --argument format=pdf --argument version:=2
godwit bindings ls --exchange orders
godwit bindings rm orders orders.new --routing-key '*.new'
godwit check alarms
godwit check alarms --ignore slow-clients takeover-loop
godwit check conn mqtts://broker.example -u monitor --pw-file monitor.password -w 0.5 -c 2
godwit check cluster -w 1 -c 2
godwit check disk -w 10G -c 1G
godwit check queue -w 100000 -c 1000000
godwit check queue --client backend -w 100 -c 1000
godwit check cert -w 30 -c 7 --admin 10.0.0.7:18083 --token-file monitor-token
godwit check lag -w 0.05 -c 0.5
godwit cluster init ./my-cluster
godwit cluster token --cluster ./my-cluster --expires 10m
godwit cluster status
godwit cluster status --admin 10.0.0.7:18083 --token-file admin-token --json
godwit cluster drain --rate 500
godwit cluster rebalance
godwit cluster rebalance --clients --rate 20
godwit cluster leave --data ./a
godwit cluster leave --node b
godwit cluster evict b
godwit cluster routes
godwit cluster routes verify
godwit cluster join 10.0.0.1:7001 --join-token TOKEN --node d --data ./d
godwit cluster join 10.0.0.1:7001 --data ./d
godwit cluster rotate-key prepare --cluster ./cluster
godwit cluster rotate-key status --cluster ./cluster
godwit cluster rotate-key status --cluster ./cluster-key --join 10.0.0.1:7001
godwit cluster rotate-key switch --cluster ./cluster --without lost-node
godwit cluster rotate-key finish --cluster ./cluster
godwit commands send --group pumps --where firmware=1.2 --topic 'devices/%u/set' -m off --expires 1d
godwit commands send --group pumps --where 'site!=north' -t 'devices/%u/set' -m off --dry-run
godwit commands send pump-7 -t 'devices/%u/get' -m status --answer --expires 30s --wait
godwit commands send --all -t 'devices/%u/update' -f update.json --rate 100 --expires 7d --name firmware-1.3
godwit commands send --failed-in ID -t 'devices/%u/set' -m off
godwit commands show ID
godwit commands show ID --status failed
godwit commands ls
godwit commands pause firmware-1.3
godwit commands resume firmware-1.3
godwit commands cancel ID
source <(godwit completion bash)                                      # in ~/.bashrc
source <(godwit completion zsh)                                       # in ~/.zshrc, after compinit
godwit completion fish > ~/.config/fish/completions/godwit.fish
godwit config check godwit.yaml
godwit config check godwit.yaml --listen tcp://0.0.0.0:1883
godwit config show godwit.yaml
godwit config show -c godwit.yaml --json | grep limits
godwit config diff old.yaml new.yaml
godwit config diff godwit.yaml --data ./godwit-data
godwit config schema > godwit.schema.json
godwit config convert /etc/mosquitto/mosquitto.conf -o godwit.yaml
godwit config convert mosquitto.conf --json
godwit config reload --dry-run
godwit config reload --admin 10.0.0.7:18083 --token-file admin-token
godwit conformance mqtt://127.0.0.1:1883
godwit conformance mqtts://broker.example -u ann --pw-file ann.password -V mqttv5 --only retain
godwit context ls
godwit context ls --json
godwit context use plant
godwit context rm plant
godwit context add plant --admin 10.0.0.7:18083 --token-file ~/plant-token
godwit context add local --data ./godwit-data
godwit dashboard
godwit dashboard --data ./a --json
godwit defs export definitions.json -c godwit.yaml
godwit defs import definitions.json -c godwit.yaml --dry-run
godwit defs import definitions.json -c godwit.yaml --prune --yes
godwit defs diff definitions.json -c godwit.yaml
godwit desired set interval=300 --where site=north
godwit desired set interval=60 --id meter-7
godwit desired set interval=900 --all --stop-after-failures 5%
godwit desired ls
godwit desired rm interval --id meter-7
godwit desired rm --change ID
godwit desired resume
godwit desired resume ID
godwit devices ls --state silent
godwit devices ls --drifted
godwit devices ls --group meters --silent-for 7d --sort lastMessage
godwit devices ls --where firmware=1.2 --where site=north --csv > devices.csv
godwit devices show meter-7
godwit devices show meter-7 --tenant north --json
godwit devices summary
godwit devices summary --group meters --by firmware
godwit devices set meter-7 site=north floor=2
godwit devices set meter-7 floor=
godwit devices rm meter-7
godwit devices revoke meter-7 --reason stolen
godwit delayed rm 17
godwit delayed rm 17 --node b --yes
godwit delayed rm --topic 'lamp/+/set' --due-after 7d --dry-run
godwit delayed rm --user anna --yes
godwit dlq ls
godwit dlq ls --output readings --since 2h
godwit dlq ls --queue jobs --topic 'job/print/#' --reason too-many-attempts --json
godwit dlq replay 17
godwit dlq replay 17 18 19 --to-client lamp-8
godwit dlq replay --queue jobs --since 2h --dry-run
godwit dlq replay --all --yes
godwit dlq rm 17 18 --yes
godwit dlq rm --reason expired --older-than 7d
godwit dlq rm --all --yes
godwit doctor -c godwit.yaml
godwit doctor --data ./godwit-data --bundle support.json
godwit events --type refused
godwit events --client lamp-7 --json
godwit events --no-follow --last 1000 | grep queue-full
godwit exchanges add orders --type topic
godwit exchanges add later --type x-delayed-message --argument x-delayed-type=direct --tenant shop
godwit exchanges ls
godwit exchanges rm orders
godwit init --user ann
godwit init /etc/godwit --user ann --password-file ann.password
godwit log level
godwit log level debug --component cluster --for 10m
godwit log level configured --component cluster
godwit metrics
godwit metrics queued dropped
godwit metrics store --prometheus
godwit pub -t lamp/1 -m on -r
godwit pub -t lamp/1 -m on -D PUBLISH content-type text/plain -D PUBLISH user-property room kitchen
godwit pub --proxy socks5h://127.0.0.1:1080 -h broker.example --tls-use-os-certs -t lamp/1 -m on
godwit replica status
godwit replica status --json
godwit replica verify -c godwit.yaml
godwit replica verify -c godwit.yaml --node b --json
godwit replica rebuild
godwit replica rebuild --node b
godwit replica forget --data ./b
godwit replica rm -c godwit.yaml
godwit replica rm -c godwit.yaml --node b --yes
godwit restore ./backups/20260131T020000.000Z --data ./restored
godwit restore ./backups/20260131T020000.000Z --replace
godwit retained ls
godwit retained ls 'homeassistant/#' --larger-than 10000
godwit retained ls 'lamp/+/state' --older-than 30d --json
godwit retained get lamp/1/state
godwit retained get firmware/latest > firmware.bin
godwit retained get lamp/1/state --json
godwit retained set lamp/1/state on
godwit retained set lamp/1/state on --expires-in 7d --qos 1
cat firmware.bin | godwit retained set firmware/latest
godwit retained rm lamp/1/state
godwit retained rm 'homeassistant/+/old-bridge/#' --dry-run
godwit retained rm '#' --older-than 365d --yes
godwit retained export > retained.ndjson
godwit retained export 'homeassistant/#' --output homeassistant.ndjson
godwit retained import retained.ndjson
mosquitto_sub -h old-broker -t '#' --retained-only -W 5 -F %j | godwit retained import -
godwit sessions queue peek sensor-1
godwit sessions queue peek sensor-1 --topic 'commands/#' --payload --limit 1000
godwit sessions queue export sensor-1 > sensor-1.ndjson
godwit sessions queue export sensor-1 --topic 'commands/#' --output commands.ndjson
godwit sessions queue import sensor-1 sensor-1.ndjson
godwit sessions queue export sensor-1 --data ./old | godwit sessions queue import sensor-1 - --data ./new
godwit sessions queue replay sensor-1 --to-topic replay/sensor-1
godwit sessions queue replay sensor-1 --to-client sensor-2
godwit sessions queue replay sensor-1 --from sensor-1.ndjson
godwit sessions queue purge sensor-1 --topic 'commands/#' --dry-run
godwit sessions queue purge sensor-1 --older-than 7d
godwit sessions queue purge sensor-1 --all --yes
godwit sessions ls --client 'sensor-*' --state offline
godwit sessions ls --sort queued --descending --limit 10
godwit sessions ls --address 10.1.0.0/16 --json
godwit sessions show sensor-1
godwit sessions show sensor-1 --tenant north --json
godwit sessions kick sensor-1
godwit sessions kick --user ann --yes
godwit sessions kick --address 10.1.0.0/16 --reason 'maintenance until 12:00' --yes
godwit sessions rm sensor-1
godwit sessions rm --offline-for 30d --dry-run
godwit sessions rm --offline-for 30d --yes
godwit sessions drain --node a --count 500
godwit sessions drain --node a --count 500 --rate 20
godwit simulate
godwit simulate --faults --seconds 600
godwit simulate mqtt://127.0.0.1:1884 -n 500 --interval 5 --seconds 600 --seed 7
godwit start
godwit start -c godwit.yaml
godwit start --listen tcp://127.0.0.1:1884 --data ./second --log-level debug
godwit status
godwit status --json
godwit store verify ./godwit-data
godwit store ls ./godwit-data
godwit store ls ./godwit-data --retained --limit 20 --json
godwit store import --aedes ./persistence.mjs --data ./godwit-data
godwit sub -t 'lamp/#' -v --watch
godwit sub -t 'lamp/#' -F %J --pretty
godwit sub --unix /run/mosquitto.sock -t 'lamp/#' --message-rate
godwit subs ls --client 'sensor-*'
godwit subs ls --filter plant/1/ --json
godwit subs ls --group workers
godwit subs match plant/1/temperature
godwit subs match plant/1/temperature --tenant north
godwit tenants
godwit tenants --data ./a --json
godwit tokens add portal --scope command --where customer=acme --expires 90d
godwit tokens add factory --scope enrol --group meters
godwit tokens add prices --scope publish --filter 'tariffs/#'
godwit tokens ls
godwit tokens rm portal --yes
godwit top
godwit top --interval 10 > busy.txt
godwit trace client lamp-7
godwit trace topic 'plant/hall-2/#' --payload
godwit trace ip 10.0.0.7 --for 60s --json
godwit users add lamp-7 --file users.yaml --group lamps
godwit users add lamp-7 --file users.yaml --password-file lamp-7.password
godwit users passwd lamp-7 --file users.yaml
godwit users passwd lamp-7 --file users.yaml --keep-old 7d
godwit users rm lamp-7 --config godwit.yaml --yes
godwit users rm --missing --config godwit.yaml --dry-run
godwit users ls --file users.yaml --json
godwit users import devices.csv --generate passwords.csv
godwit users import /etc/mosquitto/passwd --file users.yaml --dry-run
godwit users edit lamp-7 --group lamps --group north
godwit users check meter-7 --config godwit.yaml
godwit users groups ls
godwit users groups add lamps lamp-7
godwit users groups rm lamps lamp-7
godwit version
godwit version --json
godwit watch
godwit watch --interval 10 --count 6 --json
godwit why lamp-7 plant/hall-2/light
godwit why lamp-7 plant/hall-2/light --from switch-3 --qos 0 --size 20000
godwit why --outputs plant/7/telemetry --payload '{"temp":21.5}'`.split('\n')

/** @param path the words of a command that has no subcommands, without `godwit`. @returns undefined if it has none here */
export function examplesOf(path: string): string | undefined {
  const call = new RegExp(`\\bgodwit ${path.replace(/^queue /, 'sessions queue ')}\\b(?!.*\\| godwit )`)
  const lines = examples.filter((line) => call.test(line))
  return lines.length === 0 ? undefined : `\nExamples:\n  ${lines.join('\n  ')}`
}
