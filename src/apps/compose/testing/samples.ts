/** Compose projects that exercise parsing, merging and interpolation. `npm run test:peers` compares them. */

export interface Sample {
  readonly files: Readonly<Record<string, string>>;
  /** Default: `compose.yaml`. */
  readonly composeFiles?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly profiles?: readonly string[];
  readonly isInvalid?: boolean;
}

/** Writes `%` for a dollar sign, which keeps the samples free of escapes. */
const dollars = (text: string) => text.replaceAll('%', '$');
const service = (lines: string) => dollars(`services:\n  app:\n    image: app\n${lines}\n`);
const invalid = (lines: string): Sample => ({
  files: { 'compose.yaml': service(lines) },
  isInvalid: true,
});

export const samples: Readonly<Record<string, Sample>> = {
  interpolation: {
    env: { SET: 'value', EMPTY: '', BOTH: 'from the shell' },
    files: {
      '.env': 'BOTH=from the file\nFILE=file\n',
      'compose.yaml': `name: sample\n${service(`    environment:
      PLAIN: %SET/%{SET}/%UNSET/%{FILE}/%BOTH
      DEFAULTS: "%{UNSET:-a} %{UNSET-b} %{EMPTY:-c} %{EMPTY-d} %{SET:-e}"
      ALTERNATIVES: "%{UNSET:+a} %{UNSET+b} %{EMPTY:+c} %{EMPTY+d} %{SET:+e}"
      REQUIRED: "%{SET:?missing} %{EMPTY?missing}"
      NESTED: "%{UNSET:-%{ALSO_UNSET:-%{SET}}}-%{SET:-%{UNSET}}"
      BRACES: '%{UNSET:-{"a":{"b":1}}} and {c}'
      ESCAPED: "%%SET %%{SET} %%%SET"
      LONE: "5% and %1 and %"
      PROJECT: %{COMPOSE_PROJECT_NAME}
      SET:
      UNSET:
      EMPTY:`)}`,
    },
  },
  scalars: {
    files: {
      'compose.yaml': service(`    environment:
      FLOAT: 1.10
      OCTAL: 0755
      NOT_OCTAL: 089
      HEX: 0x1F
      GROUPED: 1_000
      LARGE: 123456789012345678
      BOOLEAN: True
      WORD: yes
      TIME: 22:22
      QUOTED: "0755"
      dotted.name: a
      BLOCK: |
        two
        lines
    command: sh -c 'echo "a  b" \\ c' "d\\"e" f\\ g`),
    },
  },
  'environment files': {
    env: { SHELL_VALUE: 'shell', INHERITED: 'inherited' },
    files: {
      'first.env': dollars(`# comment
export EXPORTED=1
SPACED = padded value   # comment
HASH=a#b
SINGLE='%SHELL_VALUE \\n \\' end' # comment
DOUBLE="%SHELL_VALUE \\n \\" \\%KEPT \\\\ \\d"
MULTI="one
two"
EARLIER=%{HASH}-%{UNSET:-default}
COLON: yaml style
EMPTY=
INHERITED
MISSING
REPLACED=first
OWN=file
FROM_OWN=%{OWN}
SHELL_VALUE=file
SHADOWED=%{SHELL_VALUE}
`),
      'second.env': dollars('REPLACED=second\r\nFROM_FIRST=%{HASH}\r\n'),
      'raw.env': dollars('RAW="%HASH" # kept\n'),
      'compose.yaml': service(`    environment: [OWN=service, WITH=a=b]
    env_file: [first.env, second.env, {path: none.env, required: false}, {path: raw.env, format: raw}]`),
    },
  },
  'short syntaxes': {
    files: {
      'compose.yaml': `${service(`    ports: [80, "8080:80", "127.0.0.1:81:81/udp", "[::1]:82:82", "9000-9002:7000-7002", "127.0.0.1::83", "6000-6005:84", {target: 85, published: "85"}]
    volumes: [data:/data/, ./a:/a:ro, ../b:/b:z, /srv:/srv:rshared, ~/c:/c, /anonymous, "data:/n:nocopy,ro", {type: bind, source: ./d, target: /d}]
    depends_on: [db]
    networks: [front]
    dns: 192.0.2.1
    tmpfs: /run
    devices: [/dev/a, "/dev/b:/dev/c", "/dev/d:/dev/e:r"]
    extra_hosts: ["a:192.0.2.1", "b=192.0.2.2", "c:::1", "d=[::2]"]
    sysctls: [net.core.somaxconn=1024]
    labels: [a=b]
    healthcheck: {test: exit 0}
    secrets: [token]`)}  db: {build: ./db, entrypoint: ""}
volumes: {data: }
networks: {front: }
secrets: {token: {file: ./token}}
`,
    },
    env: { HOME: '/home/ann' },
  },
  anchors: {
    files: {
      'compose.yaml': `x-base: &base {image: base, restart: always, environment: &env {A: a, B: b}}
x-more: &more {image: more, user: ann}
services:
  one: {<<: [*base, *more], restart: "no"}
  two: {<<: *more, environment: {<<: *env, B: c}}
`,
    },
  },
  merging: {
    composeFiles: ['compose.yaml', 'sub/override.yaml'],
    files: {
      'compose.yaml': `${service(`    command: [a, b]
    environment: [A=1, B=2, C=3]
    ports: ["80:80", "81:81"]
    volumes: [./one:/data, ./kept:/kept]
    dns: [192.0.2.1]
    cap_add: [NET_ADMIN]
    user: ann
    labels: {a: b}
    healthcheck: {test: [CMD, a], retries: 5}
    depends_on: {db: {condition: service_healthy}}`)}  db: {image: db, ports: ["1:1"], expose: ["2"], environment: {A: 1, B: 2}}
  gone: {image: gone}
`,
      'sub/override.yaml': `services:
  app:
    command: c
    environment: {B: 4, D: 5}
    ports: ["81:81", "82:80"]
    volumes: ["./two:/data:ro"]
    dns: 192.0.2.2
    cap_add: [NET_ADMIN, SYS_TIME]
    user: !reset null
    labels: !override [c=d]
    healthcheck: {test: b}
    depends_on: [cache]
  db: {ports: !override ["3:3"], expose: !reset [], environment: {B: !reset null}}
  cache: {image: cache}
  gone: !reset null
`,
    },
  },
  extends: {
    files: {
      'compose.yaml': `services:
  base: {image: base, environment: {A: 1, B: 2}, ports: ["80:80"]}
  local: {extends: base, environment: {B: 3}, ports: !override ["81:81"]}
  remote: {extends: {file: lib/common.yaml, service: web}, volumes: [./own:/own]}
`,
      'lib/common.yaml': `services:
  root: {image: root, volumes: [./data:/data], env_file: lib.env}
  web: {extends: root, command: serve}
`,
      'lib/lib.env': 'FROM=lib\n',
    },
  },
  include: {
    files: {
      '.env': 'OUTER=outer\n',
      'compose.yaml': `include:
  - db/compose.yaml
  - {path: [cache/a.yaml, cache/b.yaml], env_file: cache/other.env}
services:
  app: {image: app, depends_on: [db, cache]}
`,
      'db/compose.yaml': dollars(
        'services:\n  db: {image: "db:%{TAG}", volumes: [./init:/init, data:/data], environment: [OUTER, TAG]}\nvolumes: {data: }\n',
      ),
      'db/.env': 'TAG=16\nOUTER=inner\n',
      'cache/a.yaml': dollars('services:\n  cache: {image: "cache:%{TAG}"}\n'),
      'cache/b.yaml': 'services:\n  cache: {user: ann}\n',
      'cache/other.env': 'TAG=7\n',
    },
  },
  profiles: {
    profiles: ['debug'],
    files: {
      'compose.yaml': `services:
  app: {image: app}
  debugger: {image: debugger, profiles: [debug, other]}
  backup: {image: backup, profiles: [tools], env_file: missing.env}
`,
    },
  },
  'a required variable': invalid('    user: %{UNSET:?set it}'),
  'invalid interpolation': invalid('    user: %{A B}'),
  'an unclosed brace': invalid('    user: %{A'),
  'a duplicate key': invalid('    image: again'),
  'an unknown key': invalid('    imagee: app'),
  'a missing env_file': invalid('    env_file: none.env'),
  'an undefined volume': invalid('    volumes: [data:/data]'),
  'an undefined dependency': invalid('    depends_on: [db]'),
  'a circular dependency': invalid('    depends_on: [app]'),
  'a circular extends': invalid('    extends: app'),
  'unequal port ranges': invalid('    ports: ["1-2:1-3"]'),
};
