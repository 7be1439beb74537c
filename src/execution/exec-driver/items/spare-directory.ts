/**
 * The attempt directory that a shared sandbox keeps for items without their own. Each item overwrites its
 * files through open descriptors. An item that needs a directory while it runs takes this one by a rename,
 * which also works on a full disk.
 *
 * The output stays in the pipes until then, while the output copier stands by. The driver touches the pipes
 * only after the item's processes have exited, because splice(2) lets a process keep a pipe locked.
 */

import { closeSync, constants, fstatSync, readSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { Directory } from '../../../lib/linux/directory.ts';
import { type Descriptor, descriptor } from '../../../lib/linux/mount-api.ts';
import { launchRecordFile } from '../launch/launch-record.ts';
import { reserveSpace } from '../output/oldest-output.ts';
import { pipePathsOf } from '../output/output-protocol.ts';
import { entryBytesMax } from '../runner/journal.ts';
import { assignmentFile, writeAt } from './item-ledger.ts';
import { enlargePipe, peekPipe, takeFromPipe } from './item-pipes.ts';
import { EmptyDirectories } from './small-trees.ts';

/** A file that is overwritten in place. Shorter content is padded, which saves a truncation. */
class ReusedFile {
  readonly #fd: number;
  #sizeBytes: number;

  constructor(fd: number) {
    this.#fd = fd;
    this.#sizeBytes = fstatSync(fd).size;
  }

  write(text: string): void {
    this.#sizeBytes = Math.max(this.#sizeBytes, Buffer.byteLength(text));
    const bytes = Buffer.alloc(this.#sizeBytes, '\n');
    bytes.write(text);
    writeAt(this.#fd, bytes, 0);
  }
}

export class SpareDirectory implements Disposable {
  readonly path: string;
  readonly work: Directory;
  readonly temporary: Directory;
  readonly emptyDirectories: EmptyDirectories;
  readonly assignment: ReusedFile;
  readonly record: ReusedFile;
  readonly script: ReusedFile;
  readonly #journal: number;
  readonly #pipes: Directory;
  readonly #pipeNames: readonly string[];
  readonly #opened: DisposableStack;

  /** @param pipes The path of the runner's pipes, whose standby capture has created the logs in `path`. */
  constructor(path: string, pipes: string) {
    using opened = new DisposableStack();
    using spare = Directory.open(path);
    const sandbox = opened.use(Directory.open(dirname(path)));
    using home = Directory.open(dirname(dirname(path)));
    const open = (parent: Directory, name: string) =>
      opened.adopt(
        parent.openDescriptor(name, 'file', constants.O_CREAT | constants.O_RDWR),
        closeSync,
      );
    this.path = path;
    this.work = opened.use(sandbox.openDirectory('work'));
    this.temporary = opened.use(sandbox.openDirectory('tmp'));
    this.emptyDirectories = new EmptyDirectories(sandbox);
    this.assignment = new ReusedFile(open(spare, assignmentFile));
    this.record = new ReusedFile(open(spare, launchRecordFile));
    this.script = new ReusedFile(open(home, 'item'));
    this.#journal = open(home, 'journal');
    this.#pipes = opened.use(Directory.open(dirname(pipes)));
    this.#pipeNames = pipePathsOf(basename(pipes));
    this.#opened = opened.move();
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
  }

  /** Like the function `prepareJournal`. */
  prepareJournal(): number {
    const { size } = fstatSync(this.#journal);
    reserveSpace(this.#journal, size + entryBytesMax);
    return size;
  }

  readJournal(offsetBytes: number): string {
    return readAt(this.#journal, entryBytesMax, offsetBytes).toString('latin1');
  }

  /** Lets the items write more before they need a directory. */
  enlargePipes(): void {
    for (const name of this.#pipeNames) {
      using pipe = this.#openPipe(name);
      enlargePipe(pipe.fd);
    }
  }

  /** Returns stdout and stderr. A stream is undefined if the item has changed its pipe. */
  readOutput(): readonly (Buffer | undefined)[] {
    return this.#pipeNames.map((name) => {
      using pipe = this.#openPipe(name);
      return (fstatSync(pipe.fd).mode & 0o7777) === 0o600 ? peekPipe(pipe.fd) : undefined;
    });
  }

  /** @param output The result of `readOutput`. */
  clearOutput(output: readonly Buffer[]): void {
    for (const [at, name] of this.#pipeNames.entries()) {
      const bytes = output[at];
      if (!bytes?.length) continue;
      using pipe = this.#openPipe(name);
      takeFromPipe(pipe.fd, bytes);
    }
  }

  #openPipe(name: string): Descriptor {
    return descriptor(this.#pipes.openDescriptor(name, 'FIFO', constants.O_RDONLY));
  }
}

function readAt(fd: number, bytesMax: number, position: number): Buffer {
  const bytes = Buffer.allocUnsafe(bytesMax);
  return bytes.subarray(0, readSync(fd, bytes, 0, bytesMax, position));
}
