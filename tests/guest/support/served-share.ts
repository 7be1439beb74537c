/** Two guests, of which the controller `nas` serves /srv/lab to the worker `rig` as `lab`. */
import assert from 'node:assert/strict';
import { machineAddress } from '../../machines/support/machine.ts';
import { quote } from '../../machines/support/shell.ts';
import { builtExecutable } from '../../support/muster-program.ts';
import { Guest } from './guest.ts';

export type ServedShare = Awaited<ReturnType<typeof serveShare>>;
type NodeName = 'nas' | 'rig';

export const python = (program: string) => `python3 -Sc ${quote(program)}`;

/** Waits in the guest, because each new session is slow. */
export function untilIn(guest: Guest, condition: string): Promise<string> {
  const loop = quote(`until ${condition}; do sleep 1; done`);
  return guest.expect(`timeout ${guest.timeoutMs / 1000} sh -c ${loop}`);
}

/** @param files Further mounts of the guests. `current` replaces the executable. */
export async function serveShare(files: Readonly<Record<string, string>> = {}) {
  const current =
    files['current'] ?? builtExecutable ?? assert.fail('run: npm run test:full -- tests/guest');
  const mounts = { ...files, current };
  await using guests = new AsyncDisposableStack();
  const nas = guests.adopt(await Guest.boot({ mounts }), (it) => it.remove());
  const rig = await Guest.boot({ mounts, beside: nas, address: '10.45.0.3' });
  const install = (name: NodeName) =>
    `hostname ${name}; echo ${name} >/etc/hostname; install /mnt/current /usr/local/bin/muster`;
  await Promise.all([
    nas.expect(`${install('nas')}; muster daemon install
      echo 'team:*:2000:user' >>/etc/group; install -d -o user -g user -m 700 /srv/lab`),
    rig.expect(install('rig')),
  ]);
  await untilIn(nas, 'muster shares create /srv/lab --as lab --serve --write');
  const code = await nas.expect('muster nodes invite --quiet');
  await rig.expect(`muster join ${quote(code)} --detach; muster down; muster daemon install`);
  await untilIn(nas, 'muster run --on rig -- true');

  /** The command line that runs a script in the share. */
  const command = (node: NodeName, script: string, flags = '--mount lab:/lab:rw') =>
    `muster run --on ${node} ${flags} --workdir /lab -- sh -ec ${quote(script)}`;
  /** Resolves with the script's standard output. */
  const run = (...args: Parameters<typeof command>) =>
    nas.expect(`${command(...args)} 2>/tmp/errors.$$ || { cat /tmp/errors.$$; false; }`);
  /** Resolves with the task's id. Two such tasks fit on a node. */
  const start = (node: NodeName, script: string, mode = 'rw') =>
    run(node, script, `--quiet --detach --cpus 0.5 --mount lab:/lab:${mode}`);

  /** Starts a task on `rig` that always has an unsent `OLD` for the file. A second attempt does nothing. */
  async function startWriter(file: string): Promise<string> {
    const program = `import os, time
fd = os.open("${file}", os.O_WRONLY | os.O_CREAT, 0o644); os.write(fd, b"OLD"); os.mkdir("${file}.started")
while True: os.pwrite(fd, b"OLD", 0); time.sleep(0.2)`;
    const id = await start('rig', `[ -e ${file}.started ] || exec ${python(program)}`);
    await untilIn(nas, `[ -e /srv/lab/${file}.started ]`);
    return id;
  }

  /** Waits for a task to complete, and resolves with the number of its last attempt. */
  async function attemptsOf(id: string): Promise<number> {
    const shown = await nas.expect(`muster tasks wait ${id}; muster tasks show ${id}`);
    return Number(/^ATTEMPT +(\d+)/m.exec(shown)?.[1]);
  }

  const running = guests.move();
  return {
    nas,
    rig,
    command,
    run,
    start,
    startWriter,
    attemptsOf,
    /** Drops the packets of `rig` to `nas`. As in a real outage, no socket closes. */
    cut: () => rig.expect(`ip route add blackhole ${machineAddress}`),
    heal: () => rig.expect(`ip route delete blackhole ${machineAddress}`),
    /** Waits until the writers on `rig` have exited and the machine can flush its file systems. */
    untilReleased: () => untilIn(rig, '! pgrep -x python3 && sync'),
    /** Both guests end with their LAN. */
    remove: () => running.disposeAsync(),
  };
}
