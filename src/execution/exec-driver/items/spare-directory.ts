/**
 * The attempt directory that a shared sandbox keeps for items without their own. Each item overwrites its
 * files through open descriptors. An item that needs a directory while it runs takes this one by a rename,
 * which also works on a full disk.
 *
 * The output stays in the pipes until then, while the output copier stands by. The driver touches the pipes
 * only after the item's processes have exited, because splice(2) lets a process keep a pipe locked.
 */

import { closeSync, constants, fstatSync, ftruncateSync, readSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { launchRecordFile } from '../launch/launch-record.ts';
import { reserveSpace } from '../output/oldest-output.ts';
import { drainPipe } from '../output/output-fifos.ts';
import { pipePathsOf } from '../output/output-protocol.ts';
import { entryBytesMax } from '../runner/journal.ts';
import { assignmentFile, writeAt } from './item-ledger.ts';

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
  readonly assignment: ReusedFile;
  readonly record: ReusedFile;
  readonly script: ReusedFile;
  readonly #journal: number;
  readonly #pipes: Directory;
  readonly #streams: readonly { readonly pipe: string; readonly log: number }[];
  readonly #opened: DisposableStack;

  /** @param pipes The path of the runner's pipes, whose standby capture has created the logs in `path`. */
  constructor(path: string, pipes: string) {
    using opened = new DisposableStack();
    using spare = Directory.open(path);
    using sandbox = Directory.open(dirname(path));
    using home = Directory.open(dirname(dirname(path)));
    const open = (parent: Directory, name: string) =>
      opened.adopt(
        parent.openDescriptor(name, 'file', constants.O_CREAT | constants.O_RDWR),
        closeSync,
      );
    this.path = path;
    this.work = opened.use(sandbox.openDirectory('work'));
    this.temporary = opened.use(sandbox.openDirectory('tmp'));
    this.assignment = new ReusedFile(open(spare, assignmentFile));
    this.record = new ReusedFile(open(spare, launchRecordFile));
    this.script = new ReusedFile(open(home, 'item'));
    this.#journal = open(home, 'journal');
    this.#pipes = opened.use(Directory.open(dirname(pipes)));
    const [out, err] = pipePathsOf(basename(pipes));
    this.#streams = [
      { pipe: out, log: open(spare, 'stdout') },
      { pipe: err, log: open(spare, 'stderr') },
    ];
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

  /**
   * Moves stdout and stderr into the logs, and returns them in Base64. A stream is undefined if it is longer
   * than `bytesMax`, or if the item has changed its pipe.
   */
  takeOutput(bytesMax: number): readonly (string | undefined)[] {
    return this.#streams.map(({ pipe, log }) => {
      using reader = descriptor(this.#pipes.openDescriptor(pipe, 'FIFO', constants.O_RDONLY));
      if ((fstatSync(reader.fd).mode & 0o7777) !== 0o600) return undefined;
      const bytes = drainPipe(reader.fd, log, bytesMax);
      if (bytes === undefined) return undefined;
      return bytes === 0 ? '' : readAt(log, bytes, 0).toString('base64');
    });
  }

  /** @param output The result of `takeOutput`. */
  clearOutput(output: readonly string[]): void {
    for (const { log } of this.#streams.filter((_, at) => output[at] !== '')) {
      ftruncateSync(log, 0);
      reserveSpace(log, driverLimits.logReserveBytes);
    }
  }
}

function readAt(fd: number, bytesMax: number, position: number): Buffer {
  const bytes = Buffer.allocUnsafe(bytesMax);
  return bytes.subarray(0, readSync(fd, bytes, 0, bytesMax, position));
}
