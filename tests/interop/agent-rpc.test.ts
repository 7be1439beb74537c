/** Tests the real `serf` CLI against Muster's implementation of the Serf agent RPC. */
import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { type ClusterNode, startNode } from '../../src/cluster/gossip/memberlist.ts';
import { musterCommand } from '../support/muster-program.ts';
import { timeoutMs, until } from '../support/until.ts';

const run = promisify(execFile);
const gossipPort = 7946;
const ourHost = '127.0.3.1';
const theirHost = '127.0.3.2';
const authKey = randomBytes(16).toString('hex');
const firstKey = randomBytes(32).toString('base64');

describe('the serf CLI against a Muster gossip node', () => {
  const events: string[] = [];
  const left = Promise.withResolvers<void>();
  let node: ClusterNode;
  let agent: ChildProcess;
  let agentEnded: Promise<unknown>;

  const environment = (key: string) => ({
    PATH: process.env.PATH,
    SERF_RPC_ADDR: `${ourHost}:${node.agentPort}`,
    SERF_RPC_AUTH: key,
  });
  /** Runs the `serf` CLI with the Muster node as its agent. */
  const serf = async (...args: string[]): Promise<string> =>
    (await run('serf', args, { env: environment(authKey), timeout: timeoutMs })).stdout;
  /** Runs the `serf` CLI, asserts that it exits with 1 and returns its output. */
  const serfError = async (args: readonly string[], key = authKey): Promise<string> => {
    const tool = spawn('serf', args, { env: environment(key), timeout: timeoutMs });
    let output = '';
    for (const stream of [tool.stdout, tool.stderr]) {
      stream.on('data', (chunk) => {
        output += String(chunk);
      });
    }
    const [code] = await once(tool, 'close');
    assert.equal(code, 1, output);
    return output;
  };

  before(async () => {
    node = await startNode({
      name: 'ours',
      host: ourHost,
      port: gossipPort,
      tags: { role: 'web' },
      keys: [firstKey],
      agentRpc: { authKey, host: ourHost, port: 0 },
      on: {
        event: (name, payload) => events.push(`${name}:${Buffer.from(payload).toString()}`),
        query: (query) => query.respond(`heard ${Buffer.from(query.payload).toString()}`),
        left: () => left.resolve(),
      },
    });
    const rpc = `-rpc-addr=${theirHost}:7373`;
    const bind = `-bind=${theirHost}:${gossipPort}`;
    agent = spawn('serf', ['agent', '-node=theirs', bind, rpc, `-encrypt=${firstKey}`], {
      stdio: 'ignore',
    });
    agentEnded = once(agent, 'exit');
    await until('the agent responds', async () =>
      run('serf', ['info', rpc]).then(
        () => true,
        () => false,
      ),
    );
  });
  after(async () => {
    await node.stop();
    agent.kill('SIGKILL');
    await agentEnded;
  });

  it('join succeeds, and members lists both nodes and applies filters', async () => {
    assert.match(await serf('join', theirHost), /contacting 1 nodes/);
    assert.match(await serfError(['join', '127.0.3.99']), /no node of the cluster could be joined/);
    assert.match(await serf('members'), /ours +127\.0\.3\.1:7946 +alive +role=web/);
    assert.match(await serf('members', '-status', 'alive', '-name', 'th.*'), /^theirs /);
    assert.match(await serf('members', '-tag', 'role=web', '-detailed'), /^ours .*Protocol/);
    const json: { members: { name: string }[] } = JSON.parse(await serf('members', '-format=json'));
    assert.deepEqual(json.members.map(({ name }) => name).toSorted(), ['ours', 'theirs']);
  });

  it('tags are set and deleted', async () => {
    await serf('tags', '-set', 'zone=a');
    // Use JSON, because serf prints tags in random Go map order.
    const listing: { members: { tags: Record<string, string> }[] } = JSON.parse(
      await serf('members', '-name', 'ours', '-format=json'),
    );
    assert.deepEqual(listing.members[0]?.tags, { role: 'web', zone: 'a' });
    await serf('tags', '-delete', 'zone');
    assert.doesNotMatch(await serf('members'), /zone/);
  });

  it('event, query and reachability work', async () => {
    assert.match(await serf('event', 'deploy', 'now'), /dispatched/);
    await until('the local node receives the event', () => events.includes('deploy:now'));
    const result: { Acks: string[]; Responses: Record<string, string> } = JSON.parse(
      await serf('query', '-timeout=2s', '-format=json', 'question', 'abc'),
    );
    assert.deepEqual(result.Acks.toSorted(), ['ours', 'theirs']);
    assert.deepEqual(result.Responses, { ours: 'heard abc' });
    assert.match(await serf('reachability'), /Successfully contacted all live nodes/);
    assert.match(await serfError(['query', '_serf_list-keys']), /may not begin with _serf_/);
    assert.match(await serfError(['query', 'big', 'x'.repeat(2000)]), /too large/);
    assert.match(await serfError(['event', 'big', 'x'.repeat(2000)]), /too large/);
  });

  it('monitor shows the log and every event', async () => {
    const monitor = spawn('serf', ['monitor', '-log-level=debug'], { env: environment(authKey) });
    let shown = '';
    monitor.stdout.on('data', (chunk) => {
      shown += String(chunk);
    });
    await until('earlier log lines are shown', () =>
      shown.includes('[INFO] muster: gossip member event'),
    );
    // The monitor subscribes to events after the log, so keep sending until an event arrives.
    await until('an event is shown', async () => {
      await serf('event', 'seen', 'payload');
      return shown.includes('Name: "seen"');
    });
    monitor.kill();
    await once(monitor, 'exit');
  });

  it('rtt is estimated from network coordinates', async () => {
    await until('the other node has been probed', async () =>
      serf('rtt', 'theirs').then(
        (text) => /rtt: [\d.]+ ms/.test(text),
        () => false,
      ),
    );
    assert.match(await serf('rtt', 'theirs', 'ours'), /Estimated theirs <-> ours rtt/);
  });

  it('keys are installed, used, removed and listed on all nodes', async () => {
    const secondKey = randomBytes(32).toString('base64');
    await serf('keys', '-install', secondKey);
    await serf('keys', '-use', secondKey);
    await serf('keys', '-remove', firstKey);
    const listed = await serf('keys', '-list');
    assert.ok(listed.includes(`${secondKey}  [2/2]`) && !listed.includes(firstKey));
    assert.match(await serfError(['keys', '-remove', secondKey]), /2\/2 nodes reported failure/);
  });

  it('info describes the node, and a missing or wrong auth key is rejected', async () => {
    assert.match(await serf('info'), /name = ours[\s\S]*members = 2[\s\S]*role = web/);
    assert.match(await serfError(['members'], ''), /Authentication required/);
    assert.match(await serfError(['members'], 'guess'), /Invalid authentication token/);
  });

  it('force-leave marks a failed member as left, and leave stops the node', async () => {
    agent.kill('SIGKILL');
    await until('the other node is marked failed', async () =>
      (await serf('members', '-status', 'failed')).startsWith('theirs'),
    );
    await serf('force-leave', 'theirs');
    assert.match(await serf('members', '-name', 'theirs'), /left/);
    assert.match(await serf('leave'), /Graceful leave complete/);
    await left.promise;
  });
});

describe('the serf CLI against the daemon', () => {
  const home = mkdtempSync(join(tmpdir(), 'muster-rpc-'));
  let daemon: ChildProcess;
  let ended: Promise<unknown>;
  let port = 0;

  const serf = async (...args: string[]): Promise<string> => {
    const key = readFileSync(join(home, 'agent-rpc.key'), 'utf8').trim();
    const env = { PATH: process.env.PATH, SERF_RPC_ADDR: `127.0.0.1:${port}`, SERF_RPC_AUTH: key };
    return (await run('serf', args, { env, timeout: timeoutMs })).stdout;
  };

  before(async () => {
    const ports = ['--http-port', '0', '--link-port', '0', '--gossip-port', '0'];
    const flags = ['--bind', '127.0.3.4', '--name', 'nas', '--agent-rpc', '0'];
    const [program, ...entry] = musterCommand;
    const args = [...entry, '__daemon', ...flags, ...ports];
    const env = {
      ...process.env,
      MUSTER_HOME: home,
      MUSTER_BEACON_ENABLED: 'off',
      MUSTER_MEMORY_LEND: '0',
    };
    daemon = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'inherit'] });
    ended = once(daemon, 'exit');
    let log = '';
    daemon.stdout?.on('data', (chunk) => {
      log += String(chunk);
      port = Number(/"port":(\d+),"msg":"agent RPC listening"/.exec(log)?.[1] ?? 0);
    });
    await until('the agent RPC is listening', () => port !== 0);
  });
  after(async () => {
    daemon.kill('SIGKILL');
    await ended;
    rmSync(home, { recursive: true, force: true });
  });

  it('gossip queries can neither list nor change the keys that the controller manages', async () => {
    for (const operation of [['-list'], ['-install', firstKey]]) {
      await assert.rejects(
        serf('keys', ...operation),
        ({ stdout, stderr }: { stdout: string; stderr: string }) => {
          assert.match(`${stdout}${stderr}`, /the controller manages the gossip keys/);
          return true;
        },
      );
    }
  });

  it('the key file is private, reserved tags cannot be set, and leave stops the daemon', async () => {
    assert.equal(statSync(join(home, 'agent-rpc.key')).mode & 0o777, 0o600);
    assert.match(await serf('members'), /^nas +127\.0\.3\.4:\d+ +alive .*roles=controller/);
    await serf('tags', '-set', 'rack=7');
    assert.match(await serf('members'), /rack=7/);
    await assert.rejects(serf('tags', '-set', 'id=0'));
    assert.match(await serf('leave'), /Graceful leave complete/);
    await ended;
  });
});
