/** Helpers for the tests of multi-node jobs. */
import type { MusterNode } from './muster-node.ts';

/** A test machine shares the host's /sys. This makes it list the machine's own network interfaces. */
export async function showOwnInterfaces({ machine }: MusterNode): Promise<void> {
  const script = `mkdir "$1/sys" && mount -t sysfs sysfs "$1/sys" &&
    for path in class/net devices/virtual/net; do mount --bind "$1/sys/$path" "/sys/$path" || exit 1; done &&
    umount "$1/sys"`;
  await machine.expect('sh', '-c', script, 'sh', machine.directory);
}

export function sortedLines(text: string): readonly string[] {
  return text.trimEnd().split('\n').toSorted();
}
