import { nameOf } from './text-fields.ts';

/** What tells whether a machine is a real one. Absent files are undefined. */
export interface SurroundingFacts {
  /** `/proc/sys/kernel/osrelease` */
  readonly kernel?: string | undefined;
  /** `/sys/class/dmi/id/sys_vendor` and `product_name` */
  readonly vendor?: string | undefined;
  readonly product?: string | undefined;
  /** `/proc/device-tree/model` */
  readonly deviceTree?: string | undefined;
  /** `/sys/hypervisor/type` */
  readonly hypervisor?: string | undefined;
  /** `/proc/cpuinfo`: its flags tell of a hypervisor. */
  readonly cpuInfo?: string | undefined;
  /** `/run/systemd/container`, or `docker`, `podman` where their marker file is. */
  readonly container?: string | undefined;
}

/** Makers of virtual machines as DMI names them, in the words of systemd-detect-virt. */
const virtualMakers: readonly (readonly [RegExp, string])[] = [
  [/kvm|red hat|openstack|google compute engine|amazon ec2|digitalocean|hetzner/i, 'kvm'],
  [/qemu|bochs/i, 'qemu'],
  [/vmware/i, 'vmware'],
  [/virtualbox|innotek/i, 'virtualbox'],
  [/xen/i, 'xen'],
  [/parallels/i, 'parallels'],
  [/virtual machine/i, 'hyperv'],
  [/firecracker/i, 'firecracker'],
];

/** What QEMU, Firecracker and others call their ARM machine where there is no DMI. */
const virtualBoard = /^linux,dummy-virt/;

/** What the system runs in: `docker`, `wsl`, `kvm` …; undefined on a real machine. */
export function virtualizationOf(facts: SurroundingFacts): string | undefined {
  const container = nameOf(facts.container);
  if (container !== undefined) return container.slice(0, 32);
  if (/microsoft/i.test(facts.kernel ?? '')) return 'wsl';
  const made = `${facts.vendor ?? ''} ${facts.product ?? ''}`;
  const maker = virtualMakers.find(([pattern]) => pattern.test(made));
  if (maker) return maker[1];
  const hypervisor = nameOf(facts.hypervisor);
  if (hypervisor !== undefined) return hypervisor.slice(0, 32);
  const isVirtual =
    virtualBoard.test(facts.deviceTree ?? '') ||
    /^flags\s*:.*\bhypervisor\b/m.test(facts.cpuInfo ?? '');
  return isVirtual ? 'vm' : undefined;
}

export interface BoardFacts {
  /** `/proc/device-tree/model`, on boards without DMI. */
  readonly deviceTree?: string | undefined;
  readonly vendor?: string | undefined;
  readonly product?: string | undefined;
}

/** What DMI says where the maker filled in nothing. */
const placeholder =
  /^(to be filled|system (manufacturer|product)|default string|not applicable|none)/i;

/** The machine's make: `Raspberry Pi 4 Model B Rev 1.4`, `Dell Inc. PowerEdge R6515`. */
export function boardOf({ deviceTree, vendor, product }: BoardFacts): string | undefined {
  const tree = nameOf(deviceTree);
  if (tree !== undefined && !virtualBoard.test(tree)) return tree;
  const parts = [vendor, product]
    .map(nameOf)
    .filter((part) => part !== undefined && !placeholder.test(part));
  return nameOf(parts.join(' '));
}

/** Is it Termux on a phone? By the variables that Android and Termux set. */
export function isTermux(env: Readonly<Record<string, string | undefined>>): boolean {
  return (
    env['ANDROID_ROOT'] !== undefined ||
    env['ANDROID_DATA'] !== undefined ||
    (env['PREFIX']?.includes('com.termux') ?? false)
  );
}
