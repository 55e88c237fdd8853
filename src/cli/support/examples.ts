/** Examples for the help, by command. Commands whose help text contains examples are not listed. */
const examples: Readonly<Record<string, readonly string[]>> = {
  start: [
    'godwit start',
    'godwit start -c godwit.yaml',
    'godwit start --listen tcp://127.0.0.1:1884 --data ./second --log-level debug',
  ],
  'config check': ['godwit config check godwit.yaml', 'godwit config check godwit.yaml --listen tcp://0.0.0.0:1883'],
  'config show': ['godwit config show godwit.yaml', 'godwit config show -c godwit.yaml --json | grep limits'],
  'config diff': ['godwit config diff old.yaml new.yaml', 'godwit config diff godwit.yaml --data ./godwit-data'],
  'config schema': ['godwit config schema > godwit.schema.json'],
  'check alarms': ['godwit check alarms', 'godwit check alarms --ignore slow-clients takeover-loop'],
  'check conn': ['godwit check conn mqtts://broker.example -u monitor --pw-file monitor.password -w 0.5 -c 2'],
  'check cluster': ['godwit check cluster -w 1 -c 2'],
  'check disk': ['godwit check disk -w 10G -c 1G'],
  'check queue': ['godwit check queue -w 100000 -c 1000000', 'godwit check queue --client backend -w 100 -c 1000'],
  'check cert': ['godwit check cert -w 30 -c 7 --admin 10.0.0.7:18083 --token-file monitor-token'],
  'check lag': ['godwit check lag -w 0.05 -c 0.5'],
  'cluster init': ['godwit cluster init ./my-cluster'],
  'cluster token': ['godwit cluster token --cluster ./my-cluster --expires 10m'],
  'cluster status': [
    'godwit cluster status',
    'godwit cluster status --admin 10.0.0.7:18083 --token-file admin-token --json',
  ],
  'cluster drain': ['godwit cluster drain --rate 500'],
  'cluster leave': ['godwit cluster leave --data ./a', 'godwit cluster leave --data ./a --yes'],
  'cluster evict': ['godwit cluster evict b'],
  'cluster routes': ['godwit cluster routes', 'godwit cluster routes verify'],
  'acl test': [
    'godwit acl test lamp-7 pub lamps/7/state --config godwit.yaml',
    "godwit acl test lamp-7 sub 'lamps/#' --client lamp-7 --acl-file mosquitto.acl",
  ],
  'store verify': ['godwit store verify ./godwit-data'],
  'store ls': ['godwit store ls ./godwit-data', 'godwit store ls ./godwit-data --retained --limit 20 --json'],
  'users add': [
    'godwit users add lamp-7 --file users.yaml --group lamps',
    'godwit users add lamp-7 --file users.yaml --password-file lamp-7.password',
  ],
  'users passwd': ['godwit users passwd lamp-7 --file users.yaml'],
  'users rm': ['godwit users rm lamp-7 --config godwit.yaml --yes'],
  'users ls': ['godwit users ls --file users.yaml --json'],
  'users import': [
    'godwit users import devices.csv --generate passwords.csv',
    'godwit users import /etc/mosquitto/passwd --file users.yaml --dry-run',
  ],
  dashboard: ['godwit dashboard', 'godwit dashboard --data ./a --json'],
  tenants: ['godwit tenants', 'godwit tenants --data ./a --json'],
  'bench pub': ['godwit bench pub -C 100000 -q 1', 'godwit bench pub --mode fanout -S 100 --size 1000'],
  'bench sub': ["godwit bench sub -t 'lamps/#' --seconds 60"],
  'bench conn': ['godwit bench conn -n 5000 --hold 30'],
  'bench latency': ['godwit bench latency --rate 5000 --seconds 30 --json'],
  'replica status': ['godwit replica status', 'godwit replica status --json'],
  'replica verify': ['godwit replica verify -c godwit.yaml', 'godwit replica verify -c godwit.yaml --node b --json'],
  'replica rebuild': ['godwit replica rebuild', 'godwit replica rebuild --node b'],
  'replica rm': ['godwit replica rm -c godwit.yaml', 'godwit replica rm -c godwit.yaml --node b --yes'],
  'backup create': [
    'godwit backup create ./backups',
    'godwit backup create /mnt/backups --data /var/lib/godwit --json',
  ],
  'backup verify': ['godwit backup verify ./backups/20260131T020000.000Z'],
  'backup ls': ['godwit backup ls ./backups'],
  restore: [
    'godwit restore ./backups/20260131T020000.000Z --data ./restored',
    'godwit restore ./backups/20260131T020000.000Z --replace',
  ],
  init: ['godwit init --user ann', 'godwit init /etc/godwit --user ann --password-file ann.password'],
  watch: ['godwit watch', 'godwit watch --interval 10 --count 6 --json'],
  metrics: ['godwit metrics', 'godwit metrics queued dropped', 'godwit metrics store --prometheus'],
  'defs export': ['godwit defs export definitions.json -c godwit.yaml'],
  'defs import': [
    'godwit defs import definitions.json -c godwit.yaml --dry-run',
    'godwit defs import definitions.json -c godwit.yaml --prune --yes',
  ],
  'defs diff': ['godwit defs diff definitions.json -c godwit.yaml'],
  simulate: ['godwit simulate', 'godwit simulate mqtt://127.0.0.1:1884 -n 500 --interval 5 --seconds 600 --seed 7'],
  conformance: [
    'godwit conformance mqtt://127.0.0.1:1883',
    'godwit conformance mqtts://broker.example -u ann --pw-file ann.password -V mqttv5 --only retain',
  ],
  'context ls': ['godwit context ls', 'godwit context ls --json'],
  'context use': ['godwit context use plant'],
  'context rm': ['godwit context rm plant'],
  version: ['godwit version', 'godwit version --json'],
}

/** @param path the words of the command without `godwit`. @returns undefined when its own help has the examples */
export function examplesOf(path: string): string | undefined {
  const lines = examples[path]
  return lines && `\nExamples:\n${lines.map((line) => `  ${line}`).join('\n')}`
}
