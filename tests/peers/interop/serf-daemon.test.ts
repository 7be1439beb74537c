/** Tests a real Serf agent and its CLI in the gossip pool of a daemon. */
import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { musterCommand } from '../../support/muster-program.ts';
import { timeoutMs, until } from '../../support/until.ts';

const daemonHost = '127.0.3.1';
const agentHost = '127.0.3.2';
const rpcAddress = `${agentHost}:7373`;

async function serf(...args: string[]): Promise<string> {
  const env = { PATH: process.env.PATH, SERF_RPC_ADDR: rpcAddress };
  return (await promisify(execFile)('serf', args, { env, timeout: timeoutMs })).stdout;
}

describe('a Serf agent in the gossip pool of a daemon', () => {
  const home = mkdtempSync(join(tmpdir(), 'muster-serf-'));
  const children: { child: ChildProcess; exited: Promise<unknown> }[] = [];
  const start = (program: string, args: readonly string[], env = process.env) => {
    const child = spawn(program, args, { env, stdio: 'ignore' });
    children.push({ child, exited: once(child, 'exit') });
  };
  let key = '';

  before(async () => {
    const [program, ...entry] = musterCommand;
    const flags = ['--bind', daemonHost, '--name', 'nas', '--http-port', '0', '--link-port', '0'];
    start(program, [...entry, '__daemon', ...flags], {
      ...process.env,
      MUSTER_HOME: home,
      MUSTER_BEACON_ENABLED: 'off',
      MUSTER_MEMORY_LEND: '0',
    });
    const membership = join(home, 'identity', 'membership.json');
    await until('the daemon has created a cluster', () => existsSync(membership));
    key = JSON.parse(readFileSync(membership, 'utf8')).gossip_key;
    const addresses = [`-bind=${agentHost}:7946`, `-rpc-addr=${rpcAddress}`];
    start('serf', ['agent', '-node=agent', ...addresses, `-encrypt=${key}`]);
    await until('the agent joins', () => serf('join', daemonHost).catch(() => false));
  });
  after(async () => {
    for (const { child } of children) child.kill('SIGTERM');
    await Promise.all(children.map(({ exited }) => exited));
    rmSync(home, { recursive: true, force: true });
  });

  it('the agent lists the node, which acknowledges its queries', async () => {
    assert.match(await serf('members'), /^nas +127\.0\.3\.1:7946 +alive .*roles=controller/m);
    await until('the node acknowledges a query', async () =>
      (await serf('query', '-timeout=1s', 'question')).includes("Ack from 'nas'"),
    );
  });

  it('gossip queries can neither list nor change the keys that the controller manages', async () => {
    for (const operation of [['-list'], ['-install', key]]) {
      await assert.rejects(
        serf('keys', ...operation),
        ({ stdout, stderr }: { stdout: string; stderr: string }) => {
          assert.match(`${stdout}${stderr}`, /the controller manages the gossip keys/);
          return true;
        },
      );
    }
  });
});
