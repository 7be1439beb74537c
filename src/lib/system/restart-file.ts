/**
 * The file from which a crashed gateway or memory server is restarted while the daemon is down.
 *
 * On a node that was started as root, each server keeps the configuration that it received from the daemon
 * in `run/KIND/PID`, and deletes that file when it ends on purpose. A file without a process therefore
 * marks a crash. The privileged process reads only the names, and passes one to the replacement.
 */
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crashedPidVariable, type RestartedKind, restartDirectory } from './server-process.ts';
import { serviceUids } from './service-users.ts';

/** A server's side of the file. No method rejects, because a server must also run on a full disk. */
export class RestartFile<Saved> {
  readonly #path: string;
  readonly #crashedPath: string | undefined;
  #isEnabled = [serviceUids.gateway, serviceUids.memory].includes(process.getuid?.() ?? -1);
  #unsaved: Saved | undefined;
  #writing = Promise.resolve();

  constructor(home: string, kind: RestartedKind, env: NodeJS.ProcessEnv) {
    const directory = restartDirectory(home, kind);
    const crashedPid = env[crashedPidVariable];
    this.#path = join(directory, String(process.pid));
    this.#crashedPath = crashedPid === undefined ? undefined : join(directory, crashedPid);
  }

  /**
   * If this process replaces a crashed one, passes that one's configuration to `restore`, which must
   * call `save` if it succeeds. Returns false if the process must exit instead of serving.
   */
  async recover(restore: (saved: Saved) => Promise<boolean>): Promise<boolean> {
    if (this.#crashedPath === undefined) return true;
    try {
      // The crashed server wrote this file.
      if (!(await restore(JSON.parse(await readFile(this.#crashedPath, 'utf8')) as Saved)))
        return false;
      await this.#writing;
      return true;
    } catch {
      return false;
    }
  }

  /** Replaces the file in the background. Of several pending calls, only the last is written. */
  save(saved: Saved): void {
    if (!this.#isEnabled) return;
    const isQueued = this.#unsaved !== undefined;
    this.#unsaved = saved;
    if (!isQueued) this.#writing = this.#writing.then(() => this.#write());
  }

  /** Deletes the file for good, so that this server is not restarted. */
  async remove(): Promise<void> {
    if (!this.#isEnabled) return await this.#writing;
    this.#isEnabled = false;
    this.#writing = this.#writing.then(() => rm(this.#path, { force: true }).catch(() => {}));
    await this.#writing;
  }

  async #write(): Promise<void> {
    const text = JSON.stringify(this.#unsaved);
    this.#unsaved = undefined;
    try {
      await writeFile(`${this.#path}.new`, text, { mode: 0o600 });
      await rename(`${this.#path}.new`, this.#path);
    } catch {
      // Delete the old file, or a restart could restore routes or credentials that have been withdrawn.
      await rm(this.#path, { force: true }).catch(() => {});
    }
  }
}
