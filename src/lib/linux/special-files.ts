/** Creates named pipes and extended attributes, for which the runtime has no calls. */
import { openCLibrary } from '../system/libc.ts';

const functions = {
  mkfifo: { args: ['ptr', 'int'], returns: 'int' },
  setxattr: { args: ['ptr', 'ptr', 'ptr', 'u64', 'int'], returns: 'int' },
} as const;
let libc: ReturnType<typeof openCLibrary<typeof functions>> | undefined;

/** A process that gives up its file system must call this beforehand. */
export function loadSpecialFileCalls() {
  return (libc ??= openCLibrary(functions));
}

const terminated = (bytes: Buffer) => Buffer.concat([bytes, Buffer.of(0)]);

export function makeFifo(path: Buffer): void {
  if (loadSpecialFileCalls().mkfifo(terminated(path), 0o644) !== 0)
    throw new Error('cannot create a named pipe');
}

/** Follows a symbolic link. The name and the value have one character per byte. Returns false on failure. */
export function setXattr(path: Buffer, name: string, value: string): boolean {
  const bytesOf = (text: string) => Buffer.from(`${text}\0`, 'latin1');
  return (
    loadSpecialFileCalls().setxattr(
      terminated(path),
      bytesOf(name),
      bytesOf(value),
      value.length,
      0,
    ) === 0
  );
}
