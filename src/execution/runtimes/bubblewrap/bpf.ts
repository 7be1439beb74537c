/** The classic BPF instructions from which seccomp filters are built. */

/** A classic BPF instruction: opcode, jump offsets if true and if false, and operand. */
export type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, operand: number];

// Opcodes from linux/bpf_common.h.
export const loadWord = (offset: number): Instruction => [0x20, 0, 0, offset];
export const maskWord = (mask: number): Instruction => [0x54, 0, 0, mask];
export const returnValue = (value: number): Instruction => [0x06, 0, 0, value];
/** Skips `skip` instructions if the loaded word equals the operand. */
export const skipIfEqual = (operand: number, skip: number): Instruction => [0x15, skip, 0, operand];
export const skipUnlessEqual = (operand: number, skip: number): Instruction => [
  0x15,
  0,
  skip,
  operand,
];
export const skipUnlessAtLeast = (operand: number, skip: number): Instruction => [
  0x35,
  0,
  skip,
  operand,
];
export const skipUnlessAnyBit = (operand: number, skip: number): Instruction => [
  0x45,
  0,
  skip,
  operand,
];

// From linux/seccomp.h: offsets in struct seccomp_data, and filter return values.
export const systemCallOffset = 0;
export const architectureOffset = 4;
export const firstArgumentOffset = 16;
export const allow = 0x7fff_0000;
export const killProcess = 0x8000_0000;
export const failWith = (errno: number) => 0x0005_0000 | errno;

/** Returns the program as 8-byte little-endian instructions. */
export function encode(program: readonly Instruction[]): Uint8Array {
  const bytes = new Uint8Array(program.length * 8);
  const view = new DataView(bytes.buffer);
  for (const [index, [code, ifTrue, ifFalse, operand]] of program.entries()) {
    if (Math.max(ifTrue, ifFalse) > 0xff) throw new RangeError('a seccomp jump is too long');
    view.setUint16(index * 8, code, true);
    view.setUint8(index * 8 + 2, ifTrue);
    view.setUint8(index * 8 + 3, ifFalse);
    view.setUint32(index * 8 + 4, operand, true);
  }
  return bytes;
}
