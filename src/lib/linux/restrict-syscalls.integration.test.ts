/** Tests the seccomp filter of the gateway and the memory servers. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';

const script = `
  import { restrictServerSyscalls } from '${import.meta.dirname}/restrict-syscalls.ts';
  const succeeds = (action) => { try { action(); return true; } catch { return false; } };
  const attempts = () => ({
    program: succeeds(() => require('node:child_process').execFileSync('/bin/true')),
    signal: succeeds(() => process.kill(process.ppid, 'SIGCONT')),
    probe: succeeds(() => process.kill(process.ppid, 0)),
    listen: succeeds(() => Bun.listen({ hostname: '127.0.0.1', port: 0, socket: { data() {} } }).stop()),
  });
  const before = attempts();
  restrictServerSyscalls();
  console.log(JSON.stringify([before, attempts()]));
`;

test('a server can listen, but cannot run a program or signal a process', () => {
  const output = execFileSync(process.execPath, ['--eval', script], { encoding: 'utf8' });
  assert.deepEqual(JSON.parse(output), [
    { program: true, signal: true, probe: true, listen: true },
    { program: false, signal: false, probe: true, listen: true },
  ]);
});
