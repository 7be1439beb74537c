/** Reports readiness to systemd with the protocol of sd_notify(3). */
import { closeSync } from 'node:fs';
import { openCLibrary } from '../lib/system/libc.ts';

/** AF_UNIX and SOCK_DGRAM on Linux. The runtime has no Unix datagram sockets. */
const unixFamily = 1;
const datagramType = 2;

/**
 * Sends the message from this process, and returns whether that succeeded. `systemd-notify` would need
 * `NotifyAccess=all`, with which any task in the unit's cgroup could send messages too.
 *
 * @param path The value of NOTIFY_SOCKET. A leading `@` selects the abstract namespace.
 */
export function notifyReady(path: string): boolean {
  const { socket, sendto } = openCLibrary({
    socket: { args: ['int', 'int', 'int'], returns: 'int' },
    sendto: { args: ['int', 'ptr', 'u64', 'int', 'ptr', 'int'], returns: 'int' },
  });
  const address = Buffer.from(`\0\0${path.replace(/^@/, '\0')}`);
  address.writeUInt16LE(unixFamily);
  const message = Buffer.from('READY=1');
  const fd = socket(unixFamily, datagramType, 0);
  if (fd < 0) return false;
  const sentBytes = sendto(fd, message, message.length, 0, address, address.length);
  closeSync(fd);
  return sentBytes === message.length;
}
