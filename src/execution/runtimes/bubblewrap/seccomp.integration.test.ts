/** Tests that evaluate the seccomp filter with a small BPF interpreter. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { deniedSyscalls, isSeccompArchitecture, seccompFilter } from './seccomp.ts';

const audit = { x64: 0xc000003e, arm64: 0xc00000b7 } as const;
const allow = 0x7fff0000;
const kill = 0x80000000;
const EPERM = 0x00050001;
const ENOSYS = 0x00050026;

/** Runs the program on one struct seccomp_data, as the kernel would. */
function decide(program: Uint8Array, architecture: number, call: number, argument = 0): number {
  const view = new DataView(program.buffer);
  const data = new DataView(new ArrayBuffer(64));
  data.setUint32(0, call, true);
  data.setUint32(4, architecture, true);
  data.setUint32(16, argument, true);
  let accumulator = 0;
  for (let at = 0; at < program.length / 8; at++) {
    const code = view.getUint16(at * 8, true);
    const ifTrue = view.getUint8(at * 8 + 2);
    const ifFalse = view.getUint8(at * 8 + 3);
    const operand = view.getUint32(at * 8 + 4, true);
    const jump = (holds: boolean) => {
      at += holds ? ifTrue : ifFalse;
    };
    if (code === 0x20) accumulator = data.getUint32(operand, true);
    else if (code === 0x15) jump(accumulator === operand);
    else if (code === 0x35) jump(accumulator >= operand);
    else if (code === 0x45) jump((accumulator & operand) !== 0);
    else if (code === 0x06) return operand;
    else assert.fail(`unknown opcode ${code}`);
  }
  return assert.fail('the program did not return');
}

for (const architecture of ['x64', 'arm64'] as const) {
  const program = seccompFilter(architecture, '6.1.0-18-amd64');
  const verdict = (call: number, argument = 0) =>
    decide(program, audit[architecture], call, argument);
  const numbers = Object.values(deniedSyscalls).map((entry) => entry[architecture]);

  test(`on ${architecture}, exactly the denied calls fail with EPERM`, () => {
    for (let call = 0; call < 600; call++) {
      const expected = numbers.includes(call) ? EPERM : call === 435 ? ENOSYS : allow;
      assert.equal(verdict(call), expected, `call ${call}`);
    }
  });

  test(`on ${architecture}, clone cannot create a user namespace and clone3 returns ENOSYS`, () => {
    const clone = architecture === 'x64' ? 56 : 220;
    assert.equal(verdict(clone, 0x10000000 | 17), EPERM);
    assert.equal(verdict(clone, 0x003d0f00), allow);
    assert.equal(verdict(435), ENOSYS);
  });

  test(`on ${architecture}, the filter for entering a sandbox differs only in setns`, () => {
    const entering = seccompFilter(architecture, '6.1.0-18-amd64', { allowSetns: true });
    const setns = architecture === 'x64' ? 308 : 268;
    for (let call = 0; call < 600; call++) {
      const expected = call === setns ? allow : verdict(call);
      assert.equal(decide(entering, audit[architecture], call), expected, `call ${call}`);
    }
  });

  test(`on ${architecture}, calls from another architecture kill the process`, () => {
    const foreign = [0x40000003, audit[architecture === 'x64' ? 'arm64' : 'x64'], 0];
    for (const other of foreign) assert.equal(decide(program, other, 1), kill);
  });
}

test('ptrace is allowed except on kernels where it can bypass the filter', () => {
  const ptrace = (kernel: string) => decide(seccompFilter('x64', kernel), audit.x64, 101);
  assert.deepEqual(['4.8.0', '5.10-arm', '10.0'].map(ptrace), [allow, allow, allow]);
  assert.deepEqual(['3.10.0-1160.el7', '4.4.302+'].map(ptrace), [EPERM, EPERM]);
});

test('on x64, x32 calls kill the process', () => {
  assert.equal(decide(seccompFilter('x64', '6.1'), audit.x64, 0x40000000 | 1), kill);
});

test('the program has whole instructions and is below the kernel’s size limit', () => {
  const program = seccompFilter('x64', '6.1');
  assert.equal(program.length % 8, 0);
  assert.ok(program.length / 8 < 4096);
  // Load the architecture, skip one instruction if it is x86-64, kill.
  const head = '2000000004000000150001003e0000c00600000000000080';
  assert.equal(Buffer.from(program.subarray(0, 24)).toString('hex'), head);
});

test('a filter exists for the common architectures only', () => {
  assert.deepEqual(['x64', 'arm64', 'arm', 'riscv64'].map(isSeccompArchitecture), [
    true,
    true,
    false,
    false,
  ]);
});
