/**
 * What Muster uses of its runtime beyond Node's interface. Its own types (@types/bun) would also change
 * those of node:tls, to something that the lint rules cannot read.
 */
declare namespace Bun {
  /** Terminal columns. */
  function stringWidth(text: string): number;
  interface FileSink {
    /** A promise where the bytes have to wait for room. */
    write(data: string | Uint8Array): number | Promise<number>;
    flush(): number | Promise<number>;
    end(): number | Promise<number>;
  }
  interface File {
    writer(): FileSink;
    stream(): ReadableStream<Uint8Array>;
  }
  function file(descriptor: number): File;
  interface Subprocess {
    readonly stdout: ReadableStream<Uint8Array>;
    readonly exited: Promise<number>;
    /** Once it has ended; in microseconds. */
    resourceUsage(): { readonly cpuTime: { readonly total: bigint } } | undefined;
  }
  /** @param options.timeout in ms: then it is ended */
  function spawn(
    command: readonly string[],
    options: { readonly stdout: 'pipe'; readonly stderr: 'ignore'; readonly timeout: number },
  ): Subprocess;
  interface BundlerPlugin {
    readonly name: string;
    setup(build: {
      onLoad(
        files: { readonly filter: RegExp },
        load: (file: { readonly path: string }) => Promise<{ contents: string; loader: 'js' }>,
      ): void;
    }): void;
  }
  interface BuildOptions {
    readonly entrypoints: readonly string[];
    /** Paths in the result are relative to it. */
    readonly root: string;
    readonly outdir?: string;
    readonly target: 'bun';
    readonly format: 'esm';
    readonly splitting: boolean;
    readonly minify?: Readonly<
      Record<'whitespace' | 'syntax' | 'identifiers' | 'keepNames', boolean>
    >;
    readonly plugins?: readonly BundlerPlugin[];
    readonly bytecode?: boolean;
    readonly compile?: {
      readonly target: string;
      readonly outfile: string;
      readonly assets: readonly string[];
      readonly autoloadDotenv: boolean;
      readonly autoloadBunfig: boolean;
    };
  }
  /** Rejects with an AggregateError of what is wrong. */
  function build(options: BuildOptions): Promise<unknown>;
  /** A connection of the runtime itself. */
  interface Socket<Data> {
    data: Data;
    readonly remoteAddress?: string;
    /** Below 0: it is closed. */
    readonly fd: number;
    /** Returns how many of them the system has taken; below 0: it is closed. */
    write(bytes: Uint8Array, start?: number, length?: number): number;
    end(): void;
    /** Closes it at once. */
    terminate(): void;
    pause(): void;
    resume(): void;
    setNoDelay(isOn: boolean): void;
  }
  interface SocketHandlers<Data> {
    open(socket: Socket<Data>): void;
    data(socket: Socket<Data>, bytes: Buffer): void;
    drain(socket: Socket<Data>): void;
    /** The other end says no more. */
    end(socket: Socket<Data>): void;
    close(socket: Socket<Data>, error?: Error | null): void;
    error(socket: Socket<Data>, error: Error): void;
    connectError(socket: Socket<Data>, error: Error): void;
  }
  type SocketPlace =
    | { readonly hostname: string; readonly port: number; readonly reusePort?: boolean }
    | { readonly unix: string }
    /** A socket that is connected already, or about to be. */
    | { readonly fd: number };
  function connect<Data>(
    options: SocketPlace & { readonly socket: SocketHandlers<Data>; readonly data: Data },
  ): Promise<Socket<Data>>;
  interface Listener {
    readonly port: number;
    readonly fd: number;
    /** @param closesAll also the connections that it has accepted */
    stop(closesAll: boolean): void;
  }
  /** Throws when the place cannot be had. The data of a connection is undefined before it is set. */
  function listen<Data>(
    options: SocketPlace & {
      readonly socket: SocketHandlers<Data>;
      readonly tls?: {
        readonly key: string;
        readonly cert: string;
        readonly ca: string;
        readonly requestCert: boolean;
        readonly rejectUnauthorized: boolean;
      };
    },
  ): Listener;
  /** Collects garbage, now. */
  function gc(isSynchronous: boolean): void;
}

interface RequestInit {
  /** The path of a socket, instead of the network. */
  readonly unix?: string;
  /** False: it may take as long as it likes. */
  readonly timeout?: boolean;
}

declare module 'bun:ffi' {
  /** An address in memory. */
  export type Pointer = number & { readonly __pointer__: null };
  type Data = Pointer | NodeJS.TypedArray | null;
  interface Types {
    readonly int: { readonly argument: number; readonly result: number };
    readonly u64: { readonly argument: number | bigint; readonly result: bigint };
    readonly ptr: { readonly argument: Data; readonly result: Pointer | null };
  }
  export interface FFIFunction {
    readonly args: readonly (keyof Types)[];
    readonly returns: keyof Types;
  }
  type Arguments<Names extends readonly (keyof Types)[]> = {
    -readonly [At in keyof Names]: Types[Names[At]]['argument'];
  };
  export function dlopen<const Functions extends Readonly<Record<string, FFIFunction>>>(
    name: string,
    functions: Functions,
  ): {
    readonly symbols: {
      readonly [Name in keyof Functions]: (
        ...args: Arguments<Functions[Name]['args']>
      ) => Types[Functions[Name]['returns']]['result'];
    };
  };
  /** Where it is, for as long as somebody refers to it. */
  export function ptr(data: NodeJS.TypedArray): Pointer;
  export class JSCallback {
    constructor(callback: (...args: never[]) => unknown, type: FFIFunction);
    readonly ptr: Pointer | null;
  }
  export class CString extends String {
    constructor(address: Pointer);
  }
  export const read: {
    ptr(address: Pointer, offset: number): number;
    i32(address: Pointer, offset: number): number;
  };
  export function toArrayBuffer(address: Pointer, offset: number, length: number): ArrayBuffer;
}

// Any of them may be a Buffer, and the lint rules refuse what is deprecated.
interface Uint8Array<TArrayBuffer extends ArrayBufferLike> {
  /** @deprecated that of a Buffer is no copy: take `copyOf` (src/lib/bytes.ts), or `subarray` */
  slice(start?: number, end?: number): Uint8Array<ArrayBuffer>;
}

// Imported `with { type: 'text' }`, such files are part of the program.
declare module '*.sh' {
  const text: string;
  export default text;
}
declare module '*.proto' {
  const text: string;
  export default text;
}
declare module '*.txt' {
  const text: string;
  export default text;
}
declare module '*.sql' {
  const text: string;
  export default text;
}
