/** Tests output formats, global flags, usage errors and exit codes against a fake node. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { musterCommand } from '../../tests/support/muster-program.ts';
import { type Respond, sendData, sendError, startTestNode } from '../client/testing.ts';
import { runCli, runCliToCompletion } from './testing.ts';

async function setup(t: TestContext, respond: Respond) {
  const node = await startTestNode(respond);
  t.after(() => node.close());
  return node;
}

const nas = {
  id: 'n1',
  name: 'nas',
  state: 'online',
  draining: false,
  trusted: true,
  roles: ['worker'],
  address: '192.168.1.10',
  version: '0.1.0',
  platform: 'linux',
  os: 'linux debian Debian GNU/Linux 13',
  architecture: 'x64',
  hostname: 'nas',
  cpus: 4,
  memory_bytes: 8 * 2 ** 30,
  cpus_reserved: 1.5,
  memory_reserved_bytes: 2 ** 30,
  gpu_count: 0,
  gpus_reserved: 0,
  cpu_usage: null,
  memory_usage: null,
  nic_mbps: null,
  nic_max_mbps: null,
  speed: 0.4,
  clock_drift_s: null,
  network_bytes_per_s: null,
  tasks_running: 2,
  tags: [],
  drivers: ['exec'],
  isolation_levels: [0, 1],
  transfer_bytes_per_second: null,
  last_seen_at: '2026-01-01T00:00:00.000Z',
  uptime_s: null,
  joined_at: '2026-01-01T00:00:00.000Z',
  labels: {},
};
const hostile = {
  ...nas,
  id: 'n2',
  name: '=cmd|\x1b[31m\n\u202e',
  state: 'offline',
  address: null,
};

test('nodes list prints a table, and the same data as JSON, CSV and TSV', async (t) => {
  const { home } = await setup(t, (_, response) => sendData(response, [nas, hostile]));
  const table = await runCli(['nodes', 'list'], { home });
  assert.equal(
    table.stdout,
    [
      'NAME                     STATE    ROLES   ADDRESS        CPUS  SPEED       MEMORY  GPUS  TASKS  ADMIN LOGIN',
      'nas                      online   worker  192.168.1.10  1.5/4   0.4×  1 GiB/8 GiB     -      2  -',
      '=cmd|\\x1b[31m\\n\\u{202e}  offline  worker  -             1.5/4   0.4×  1 GiB/8 GiB     -      2  -',
      '',
    ].join('\n'),
  );
  const json = await runCli(['nodes', 'list', '--format', 'json'], { home });
  assert.deepEqual(JSON.parse(json.stdout), [nas, hostile]);
  assert.doesNotMatch(json.stdout, /\p{Cc}(?<!\n)|\u202e/u);
  const csv = await runCli(['nodes', 'list', '--format', 'csv'], { home });
  assert.equal(
    csv.stdout,
    [
      'name,state,roles,address,cpus,speed,memory_bytes,gpu_count,tasks_running,admin_logins,version,id',
      'nas,online,worker,192.168.1.10,4,0.4,8589934592,0,2,,0.1.0,n1',
      "'=cmd|\\x1b[31m\\n\\u{202e},offline,worker,,4,0.4,8589934592,0,2,,0.1.0,n2",
      '',
    ].join('\n'),
  );
  const tsv = await runCli(['nodes', 'list', '--format', 'tsv', '--state', 'online'], { home });
  assert.equal(
    tsv.stdout.split('\n')[1],
    'nas\tonline\tworker\t192.168.1.10\t4\t0.4\t8589934592\t0\t2\t\t0.1.0\tn1',
  );
  const quiet = await runCli(['nodes', 'list', '-q'], { home });
  assert.equal(quiet.stdout.split('\n')[0], 'nas');
});

test('global flags are accepted before the group, after the group and after the command', async (t) => {
  const { home } = await setup(t, (_, response) => sendData(response, [nas]));
  const lines = [
    '--format json nodes list',
    'nodes --format json list',
    'nodes list --format=json',
  ];
  for (const line of lines) {
    const { stdout } = await runCliToCompletion(line.split(' '), { home });
    assert.deepEqual(JSON.parse(stdout), [nas], line);
  }
  const nearest = await runCli(['--format', 'csv', 'nodes', 'list', '--format', 'json'], { home });
  assert.deepEqual(JSON.parse(nearest.stdout), [nas]);
});

test('a single-value flag rejects two different values', async (t) => {
  const { home } = await setup(t, (_, response) => sendData(response, []));
  for (const line of ['tasks list --on a --node b', 'run --timeout 1s --timeout=2s true']) {
    const { code, stderr } = await runCli(line.split(' '), { home });
    assert.equal(code, 2, line);
    assert.match(stderr, /this flag takes one value.*got '\w+' and '\w+'/s, line);
  }
  for (const line of ['tasks list --on a --on a', 'tasks list --state queued --state failed']) {
    assert.equal((await runCli(line.split(' '), { home })).code, 0, line);
  }
});

test('an invalid command line exits with 2 and suggests a correction', async () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ['ndoes list', /did you mean nodes/],
    ['nodes lst', /did you mean list/],
    ['devices list', /did you mean muster nodes\?/],
    ['trust nas', /unknown command 'trust'[^]*did you mean nodes trust/],
    ['submit echo hi', /to run a command: muster run -- echo hi/],
    ['lend shw', /unknown command 'shw'[^]*did you mean show/],
    ['config', /one of show/],
    ['nodes list --fromat json', /did you mean --format/],
    ['nodes list --format xml', /table, json, csv, tsv/],
    ['nodes list more', /too many arguments/],
    ['nodes show', /missing required argument 'node'/],
    ['tasks list --state sleeping', /pending, queued/],
    ['tasks list --since yesterday', /--since: 'yesterday' is not a duration/],
    ['tasks list --limit -1', /--limit: invalid value '-1'/],
    ['tasks cancel', /--all/],
    ['tasks cancel 01hf3k --all', /both were given/],
    ['tasks logs x -n 1k', /whole number/],
    ['run', /missing required argument 'command'/],
    ['deploy shop.yml', /the file shop.yml does not exist/],
    ['run --nope --rm --odd -- df -h', /unknown option '--nope'[^]*also unknown: --odd/],
    ['compose up', /there is no Compose file/],
    ['compose down', /there is no Compose file/],
    ['system restart web', /muster restart NAME/],
    ['secrets set TOKEN hunter2', /^(?![^]*hunter2)[^]*cannot be an argument/],
    ['services rm', /missing required argument/],
    ['run --gpu-memory 8000 -- x', /--gpu-memory: '8000' has no unit/],
    ['volumes export data /missing/data.tar', /cannot write \/missing\/data.tar/],
    ['run --cpus 0 -- x', /--cpus: invalid value '0'/],
    ['run --memory lots -- x', /--memory: 'lots' is not a size/],
    ['run --timeout 5 -- x', /the unit is missing/],
    ['run --env =1 -- x', /invalid environment variable name ''/],
    ['run --env SURELY_NOT_SET -- x', /variable SURELY_NOT_SET is not set/],
    ['run --env-from /nowhere -- x', /cannot read the --env-from file/],
    ['run --input /etc/hostname:../x -- x', /must be inside the work directory/],
    ['run --priority top -- x', /low, normal, high, urgent/],
    ['top --interval 0', /--interval: invalid value '0'[^]*250ms to 1h/],
    ['top --interval 30d', /250ms to 1h/],
    ['lend set --sleep-after 5s', /--sleep-after: invalid value '5s'[^]*10s to 1d/],
    ['lend set --idle 5s', /--idle: invalid value '5s'[^]*1m to 1d/],
    ['lend set --battery 101', /--battery: invalid value '101'[^]*1 to 100/],
    ['lend set --memory 1k', /--memory: invalid value '1k'[^]*at least 1 MiB/],
    ['keys create --name x', /--role/],
    ['keys create --name x --role king', /viewer, submitter, admin/],
    ['completion tcsh', /bash, zsh, fish/],
    ['tasks submit /nowhere.json', /cannot read the task file/],
  ];
  for (const [line, pattern] of cases) {
    const { code, stderr, stdout } = await runCliToCompletion(line.split(' '));
    assert.equal(code, 2, line);
    assert.match(stderr, /^ERROR: .*\nCode: INVALID_ARGUMENT\n/, line);
    assert.match(stderr, pattern, line);
    assert.equal(stdout, '', line);
  }
});

test('errors print as four lines, or as JSON with --format json', async (t) => {
  const { home } = await setup(t, (_, response) => sendError(response, 403, 'PERMISSION_DENIED'));
  const text = await runCli(['keys', 'list'], { home });
  assert.equal(text.code, 7);
  assert.equal(
    text.stderr,
    'ERROR: it was refused\nCode: PERMISSION_DENIED\nDetails: the particulars\nSuggestion: what to do\n',
  );
  const json = await runCli(['keys', 'list', '--format', 'json'], { home });
  assert.deepEqual(JSON.parse(json.stderr), {
    status: 'error',
    error_code: 'PERMISSION_DENIED',
    message: 'it was refused',
    details: 'the particulars',
    suggestion: 'what to do',
  });
  const usage = await runCli(['--format=json', 'keys', 'lst']);
  assert.equal(JSON.parse(usage.stderr).error_code, 'INVALID_ARGUMENT');
});

test('exit codes match the error code table', async (t) => {
  const codes = [
    'NOT_FOUND',
    'UNAUTHENTICATED',
    'TIMEOUT',
    'CONFLICT',
    'INVALID_CONFIG',
    'INTERNAL',
  ];
  let errorCode = '';
  const { home } = await setup(t, (_, response) => sendError(response, 500, errorCode));
  const seen: (number | null)[] = [];
  for (errorCode of codes) seen.push((await runCliToCompletion(['status'], { home })).code);
  assert.deepEqual(seen, [6, 5, 8, 1, 3, 1]);
});

test('commands that need a node explain how to start one', async () => {
  const lines = [
    'status',
    'nodes list',
    'tasks list',
    'why 01hf3k',
    'run -- true',
    'audit',
    'admin backup /x',
  ];
  for (const line of lines) {
    const { code, stderr } = await runCliToCompletion(line.split(' '));
    assert.equal(code, 4, line);
    assert.match(
      stderr,
      /no Muster node is running here\n.*\n.*nobody-here.*\nSuggestion: start one with: muster up/,
    );
  }
});

test('a missing or malformed API key is an authentication error', async () => {
  const env = { MUSTER_SERVER: 'https://127.0.0.1:1' };
  const without = await runCli(['status'], { env });
  assert.equal(without.code, 5);
  assert.match(without.stderr, /MUSTER_API_KEY is not/);
  const wrong = await runCli(['status'], { env: { ...env, MUSTER_API_KEY: 'secret-thing' } });
  assert.equal(wrong.code, 5);
  assert.doesNotMatch(wrong.stderr, /secret-thing/);
});

test('keys create --quiet prints only the key', async (t) => {
  const key = {
    id: 'k1',
    name: 'ci',
    role: 'submitter',
    created_at: '',
    expires_at: null,
    key: 'mk1_x',
  };
  const { home, seen } = await setup(t, (_, response) => sendData(response, key));
  const line = 'keys create --role submitter --name ci --expires 90d --quiet';
  const { stdout, stderr } = await runCli(line.split(' '), { home });
  assert.equal(stdout, 'mk1_x\n');
  assert.equal(stderr, '');
  assert.deepEqual(JSON.parse(String(seen[0]?.body)), {
    name: 'ci',
    role: 'submitter',
    expires_in_ms: 90 * 86_400_000,
  });
});

test('stop --all cancels only the caller’s tasks, and no replica', async (t) => {
  const tasks = [
    { id: 'own', array: null },
    { id: 'replica', array: null, is_replica: true },
  ];
  const requests: string[] = [];
  const { home } = await setup(t, ({ url: { href: url } }, response) => {
    requests.push(url);
    sendData(response, url.includes('/tasks?') ? tasks : { actor: 'ann', id: 'own' });
  });
  await runCliToCompletion(['stop', '--all', '--yes', '-q'], { home });
  assert.match(requests.join(' '), /owner=ann\S* \S+\/own\/cancel$/);
});

test('nodes list shows versions that differ, and IDs on request', async (t) => {
  const older = { ...nas, id: 'n2', name: 'pi', version: '0.0.9' };
  const { home } = await setup(t, (_, response) => sendData(response, [nas, older]));
  const { stdout } = await runCli(['nodes', 'list', '--ids'], { home });
  assert.match(stdout, /VERSION +ID\nnas .* 0\.1\.0 +n1\npi .* 0\.0\.9 +n2\n$/);
});

test('a closed pipe is not an error', async (t) => {
  const many = Array.from({ length: 5000 }, (_, index) => ({ ...nas, id: `n${index}` }));
  const { home } = await setup(t, (_, response) => sendData(response, many));
  const line = `"${musterCommand.join('" "')}" nodes list`;
  const env = { PATH: process.env['PATH'], MUSTER_HOME: home };
  const script = `${line} | head -1; echo \${PIPESTATUS[0]}`;
  const { stdout, stderr } = await promisify(execFile)('bash', ['--norc', '-c', script], { env });
  assert.match(stdout, /^NAME .*\n0\n$/);
  assert.equal(stderr, '');
});

test('colour is used only on terminals', async (t) => {
  const { home } = await setup(t, (_, response) => sendData(response, [nas]));
  const { stdout } = await runCli(['nodes', 'list'], { home, env: { FORCE_COLOR: '1' } });
  assert.ok(!stdout.includes('\x1b'));
});

test('help and version need no node, and every command has examples', async () => {
  assert.match((await runCli(['--version'])).stdout, /^muster \d+\.\d+\.\d+\S*\n$/);
  const help = await runCli([]);
  assert.equal(help.code, 0);
  assert.match(help.stdout, /^Usage: muster/);
  assert.match((await runCli(['help', 'run'])).stdout, /Examples:\n {2}muster run -- uname -a/);
});
