/** Checks of a command that runs with pipes in an attempt, which every runtime must pass. */
import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import type { AttemptKey, Driver } from '../../src/execution/ports.ts';
import { HelperPtys } from '../../src/execution/pty/helper-pty.ts';
import { HostTerminals } from '../../src/execution/pty/host-terminals.ts';
import { FrameDecoder } from '../../src/lib/output-frames.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';

export async function assertPipesWork(driver: Driver, attempt: AttemptKey): Promise<void> {
  const ptys = new HelperPtys({ clock: createSystemClock(), newMark: randomUUID });
  const terminals = new HostTerminals({ ptys, driver, nodeCommand: () => null });
  async function exec(command: readonly string[], stdin: Buffer | string) {
    const pty = await terminals.open({ attempt, command, hasPipes: true }, { columns: 1, rows: 1 });
    pty.input.end(stdin);
    const decoder = new FrameDecoder();
    const chunks = { stdout: Array.of<Uint8Array>(), stderr: Array.of<Uint8Array>() };
    for await (const frames of pty.output as AsyncIterable<Buffer>)
      for (const { stream, bytes } of decoder.decode(frames)) chunks[stream].push(bytes);
    const { exitCode } = await pty.ended;
    await pty.close();
    return {
      exitCode,
      stdout: Buffer.concat(chunks.stdout),
      stderr: String(Buffer.concat(chunks.stderr)),
    };
  }

  const data = randomBytes(3 << 20);
  const script = 'cat; test -t 1 || echo pipe >/dev/stderr; exit 7';
  const { stdout, ...rest } = await exec(['sh', '-c', script], data);
  assert.deepEqual(rest, { exitCode: 7, stderr: 'pipe\n' });
  assert.ok(
    stdout.equals(data),
    `${stdout.length} bytes differ from the ${data.length} that were sent`,
  );
  assert.deepEqual(await exec([], 'echo $((6*7))'), {
    exitCode: 0,
    stdout: Buffer.from('42\n'),
    stderr: '',
  });
}
