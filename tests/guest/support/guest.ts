/** A User-Mode Linux machine with a current kernel, systemd and cgroup v2. See ../README.md. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { Machine, machineAddress } from '../../machines/support/machine.ts';
import { quote, shell } from '../../machines/support/shell.ts';
import { buildDisk, currentSuite, type Suite } from './disk.ts';

interface GuestOptions {
  /** Selects systemd and the programs. The kernel is always the same. Default: Debian testing. */
  readonly suite?: Suite;
  /** Files and directories of the host, which the guest sees read-only as `/mnt/KEY`. */
  readonly mounts: Readonly<Record<string, string>>;
  /** For a further guest: the guest whose LAN it shares, and its own address in 10.45.0.0/24. */
  readonly beside?: Guest;
  readonly address?: string;
  /** Default: 3G. A single process can use only 256 MiB of it. */
  readonly memory?: string;
}

export class Guest extends Machine {
  /** Boots a guest on a fresh disk. The caller must call `remove`. */
  static async boot(options: GuestOptions): Promise<Guest> {
    const {
      suite = currentSuite,
      mounts,
      beside,
      address = machineAddress,
      memory = '3G',
    } = options;
    assert.equal(process.arch, 'x64', 'User-Mode Linux needs an x86-64 host');
    const { kernel, disk } = await buildDisk(suite);
    const guest = new Guest({ isEmulated: true, address, beside });
    await guest.start(async (directory) => {
      const state = join(directory, address);
      await shell('mkdir "$state"; cp --sparse=always "$disk" "$state/disk"', { state, disk });
      const number = Number(address.split('.').at(-1));
      const tap = `guest${number}`;
      const mac = `52:54:00:00:00:${number.toString(16).padStart(2, '0')}`;
      const command = [
        // The kernel is a program that needs a newer C library than the host may have.
        ...['bwrap', '--new-session', '--dev', '/dev', '--dev-bind', '/dev/net', '/dev/net'],
        ...['usr', 'lib', 'lib64'].flatMap((name) => ['--ro-bind', join(kernel, name), `/${name}`]),
        ...['--proc', '/proc', '--bind', state, '/run', '--dir', '/mnt'],
        ...Object.entries(mounts).flatMap(([name, path]) => ['--ro-bind', path, `/mnt/${name}`]),
        ...['/usr/bin/linux.uml', `mem=${memory}`, 'seccomp=on', 'uml_dir=/run', 'hostfs=/mnt'],
        ...['ubd0=/run/disk', 'root=/dev/ubda', 'rootflags=noinit_itable', 'rw'],
        ...['quiet', 'con=null', 'con0=null,fd:1', `vec0:transport=tap,ifname=${tap},mac=${mac}`],
        ...['init=/lib/systemd/systemd', 'systemd.service_watchdogs=no'],
        `systemd.setenv=ADDRESS=${address}`,
      ];
      // The guest's network driver drops packets that the host has not segmented.
      return `[ -e /sys/class/net/${tap} ] || ip tuntap add ${tap} mode tap
        ip link set ${tap} up master lan gso_max_segs 1
        exec ${command.map(quote).join(' ')}`;
    });
    return guest;
  }

  /** After a real reboot, User-Mode Linux executes itself again and hangs. */
  override reboot(): Promise<void> {
    return super.reboot('systemctl poweroff');
  }

  /** Runs a script that must succeed, and returns its output. */
  async expect(script: string, account: 'root' | 'user' = 'root'): Promise<string> {
    const { status, output } = await this.run(account, script);
    if (status === 0) return output;
    const journal = await this.run('root', 'journalctl --lines 40');
    return assert.fail(`status ${status} from: ${script}\n${output}\n${journal.output}`);
  }
}
