/** Names the operating system of this process, and describes what differs on Windows and macOS. */
import { MusterError } from './errors.ts';

/** The systems on which a node is a portable worker, under the names that tasks use for them. */
export const portableSystems = { windows: 'Windows', darwin: 'macOS' } as const;
export type PortableSystem = keyof typeof portableSystems;

export function isPortableSystem(platform: string): platform is PortableSystem {
  return Object.hasOwn(portableSystems, platform);
}

const runtimeName = process.platform === 'win32' ? 'windows' : process.platform;

/** The system that this process runs on, or null on Linux and Android. */
export const portableSystem: PortableSystem | null = isPortableSystem(runtimeName)
  ? runtimeName
  : null;

export const isWindows = portableSystem === 'windows';

/** The error for an operation that only a Linux node can perform. */
export function needsLinux(what: string): MusterError {
  return new MusterError('UNSATISFIABLE', `${what} is not available on Windows or macOS`, {
    suggestion: 'use a Linux node, or run Muster in WSL 2 or a Linux virtual machine',
  });
}

/** Device names, and characters that are separators or are not allowed in a name. */
const notOnWindows =
  // oxlint-disable-next-line eslint/no-control-regex -- Windows forbids control characters in names
  /[\u0000-\u001f\\:*?"<>|]|( |[^./]\.+)(\/|$)|(^|\/)(\.{3,}|con|prn|aux|nul|com\d|lpt\d)(\.[^/]*)?(\/|$)/i;

/** Whether Windows stores a file under exactly this relative path, whose separator is `/`. */
export function isValidOnWindows(path: string): boolean {
  return !notOnWindows.test(path);
}

/** On Windows, throws INVALID_ARGUMENT for a relative path that could lead elsewhere or cannot be stored. */
export function assertStorable(path: string): void {
  if (!isWindows || isValidOnWindows(path)) return;
  throw new MusterError('INVALID_ARGUMENT', 'the file name is not valid on Windows', {
    details: JSON.stringify(path.slice(0, 200)),
    suggestion:
      'use a name without \\ : * ? " < > |, a final dot or space, or a device name such as NUL',
  });
}

/** Converts a native path to one with `/` as its separator, which Windows also accepts. */
export function withSlashes(path: string): string {
  return isWindows ? path.replaceAll('\\', '/') : path;
}
