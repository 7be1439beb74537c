/**
 * Detects virtualisation, the board model and Termux from system files and environment variables.
 */
import { nameOf } from '../../../../lib/text-fields.ts';

/** File contents used to detect virtualisation. A field is undefined if its file does not exist. */
export interface VirtualizationHints {
  /** `/proc/sys/kernel/osrelease` */
  readonly kernel?: string | undefined;
  /** `/sys/class/dmi/id/sys_vendor` and `product_name` */
  readonly vendor?: string | undefined;
  readonly product?: string | undefined;
  /** `/proc/device-tree/model` */
  readonly deviceTree?: string | undefined;
  /** `/sys/hypervisor/type` */
  readonly hypervisor?: string | undefined;
  /** `/proc/cpuinfo`, whose flags indicate a hypervisor. */
  readonly cpuInfo?: string | undefined;
  /** `/run/systemd/container`, or `docker` or `podman` if that engine's marker file exists. */
  readonly container?: string | undefined;
}

/** DMI patterns of hypervisor vendors, with names that follow systemd-detect-virt. */
const hypervisorVendors: readonly (readonly [RegExp, string])[] = [
  [/kvm|red hat|openstack|google compute engine|amazon ec2|digitalocean|hetzner/i, 'kvm'],
  [/qemu|bochs/i, 'qemu'],
  [/vmware/i, 'vmware'],
  [/virtualbox|innotek/i, 'virtualbox'],
  [/xen/i, 'xen'],
  [/parallels/i, 'parallels'],
  [/virtual machine/i, 'hyperv'],
  [/firecracker/i, 'firecracker'],
];

/** The device tree model of ARM guests without DMI under QEMU, Firecracker and others. */
const virtualBoard = /^linux,dummy-virt/;

/**
 * Returns the container or hypervisor type, such as `docker`, `wsl` or `kvm`. Undefined on bare
 * metal.
 */
export function virtualizationOf(facts: VirtualizationHints): string | undefined {
  const container = nameOf(facts.container);
  if (container !== undefined) return container.slice(0, 32);
  if (/microsoft/i.test(facts.kernel ?? '')) return 'wsl';
  const dmiText = `${facts.vendor ?? ''} ${facts.product ?? ''}`;
  const match = hypervisorVendors.find(([pattern]) => pattern.test(dmiText));
  if (match) return match[1];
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

/** DMI placeholders for fields that the manufacturer left empty. */
const placeholder =
  /^(to be filled|system (manufacturer|product)|default string|not applicable|none)/i;

/**
 * Returns the machine model, such as `Raspberry Pi 4 Model B Rev 1.4` or `Dell Inc. PowerEdge
 * R6515`.
 */
export function boardOf({ deviceTree, vendor, product }: BoardFacts): string | undefined {
  const tree = nameOf(deviceTree);
  if (tree !== undefined && !virtualBoard.test(tree)) return tree;
  const parts = [vendor, product]
    .map(nameOf)
    .filter((part) => part !== undefined && !placeholder.test(part));
  return nameOf(parts.join(' '));
}

/** Detects Termux on Android from the environment variables that Termux and Android set. */
export function isTermux(env: Readonly<Record<string, string | undefined>>): boolean {
  return (
    env['ANDROID_ROOT'] !== undefined ||
    env['ANDROID_DATA'] !== undefined ||
    (env['PREFIX']?.includes('com.termux') ?? false)
  );
}
