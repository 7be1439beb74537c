import { amountOf } from './text-fields.ts';

/** Generation and lanes of a PCIe link; 0 is not known. */
export interface PcieLink {
  readonly generation: number;
  readonly width: number;
}

/** One device on the way from a GPU up to the root: the GPU, its bridges, the root port. */
export interface PcieHop {
  /** Lower-case address: `0000:af:00.0`. */
  readonly address: string;
  /** The most it can do. */
  readonly max: PcieLink;
  /** What it does now. The generation goes down while nothing is to do; the width is settled at start. */
  readonly current: PcieLink;
}

export interface PcieSummary {
  /** What the GPU can do. */
  readonly max: string;
  /** What it has negotiated just now. */
  readonly current: string;
  /** The worst of everything on the way: what it can have at most. */
  readonly bottleneck: string;
  /** Address of the nearest hop that gives less than the GPU can do; absent when none does. */
  readonly limited_by?: string;
}

/** GT/s of each generation, 1 to 6. */
const speeds = ['2.5', '5', '8', '16', '32', '64'];

/** Sysfs' `16.0 GT/s PCIe` (older kernels: `16 GT/s`) as a generation. */
export function parseGeneration(text: string | undefined): number {
  const speed = /^(\d+(?:\.\d+)?) GT\/s/.exec(text ?? '')?.[1]?.replace(/\.0$/, '');
  return speed === undefined ? 0 : speeds.indexOf(speed) + 1;
}

/** The four files of one hop. */
export function parsePcieLink(speed: string | undefined, width: string | undefined): PcieLink {
  const lanes = amountOf(width) ?? 0;
  // 255 is what a device says that is gone.
  return { generation: parseGeneration(speed), width: lanes <= 32 ? lanes : 0 };
}

/** `3.0 x 4`, and `0.0 x 0` when nothing is known (CoreLink's words). */
export function pcieText({ generation, width }: PcieLink): string {
  return `${generation}.0 x ${width}`;
}

/**
 * The PCIe bottleneck: the least generation and the least width of all hops, each by itself; what is not
 * known limits nothing. The negotiated width counts, the negotiated generation does not: it drops while the
 * GPU is idle and comes back under load.
 *
 * @param hops from the GPU up to the root
 */
export function pcieSummary(hops: readonly PcieHop[]): PcieSummary | undefined {
  const [gpu] = hops;
  if (!gpu) return undefined;
  const worst = {
    generation: leastOf(...hops.map(({ max }) => max.generation)),
    width: leastOf(...hops.map(usableWidth)),
  };
  const limiting = hops.find(
    (hop) =>
      leastOf(hop.max.generation, gpu.max.generation) < gpu.max.generation ||
      leastOf(usableWidth(hop), gpu.max.width) < gpu.max.width,
  );
  return {
    max: pcieText(gpu.max),
    current: pcieText(gpu.current),
    bottleneck: pcieText(worst),
    ...(limiting === undefined ? {} : { limited_by: limiting.address }),
  };
}

function usableWidth({ max, current }: PcieHop): number {
  return leastOf(max.width, current.width);
}

/** The least of those that are known. */
function leastOf(...values: readonly number[]): number {
  const known = values.filter((value) => value > 0);
  return known.length === 0 ? 0 : Math.min(...known);
}

const busAddress = /^([0-9a-f]{4,8}):([0-9a-f]{2}:[0-9a-f]{2}\.[0-7])$/i;

/** A PCI address as sysfs writes it: nvidia-smi's `00000000:AF:00.0` is `0000:af:00.0`. */
export function sysfsAddress(text: string): string | undefined {
  const [, domain, rest] = busAddress.exec(text.trim()) ?? [];
  if (domain === undefined || rest === undefined) return undefined;
  return `${domain.replace(/^0+(?=[0-9a-f]{4})/i, '')}:${rest}`.toLowerCase();
}

/** The addresses of a device and its bridges, itself first, of its real path below `/sys/devices`. */
export function hopsOf(realPath: string): readonly string[] {
  return realPath
    .split('/')
    .filter((part) => busAddress.test(part))
    .reverse();
}
