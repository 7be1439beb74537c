/** Parses PCIe link attributes and finds the bottleneck between a GPU and the root port. */
import { amountOf } from '../../../../lib/text-fields.ts';

/** Generation and lane count of a PCIe link. 0 means unknown. */
export interface PcieLink {
  readonly generation: number;
  readonly width: number;
}

/** One device on the path from a GPU to the root: the GPU, a bridge or the root port. */
export interface PcieHop {
  /** Lower-case address: `0000:af:00.0`. */
  readonly address: string;
  /** The device's maximum link. */
  readonly max: PcieLink;
  /** The negotiated link. The generation drops while idle; the width is fixed at boot. */
  readonly current: PcieLink;
}

export interface PcieSummary {
  /** The GPU's maximum link. */
  readonly max: string;
  /** The GPU's currently negotiated link. */
  readonly current: string;
  /** The best link that the whole path allows. */
  readonly bottleneck: string;
  /** Address of the nearest hop that is slower than the GPU's maximum, if any. */
  readonly limited_by?: string;
}

/** GT/s of each generation, 1 to 6. */
const speeds = ['2.5', '5', '8', '16', '32', '64'];

/** Converts a sysfs speed such as `16.0 GT/s PCIe` (`16 GT/s` on older kernels) to a generation. */
export function parseGeneration(text: string | undefined): number {
  const speed = /^(\d+(?:\.\d+)?) GT\/s/.exec(text ?? '')?.[1]?.replace(/\.0$/, '');
  return speed === undefined ? 0 : speeds.indexOf(speed) + 1;
}

/** Parses a pair of sysfs link speed and link width files. */
export function parsePcieLink(speed: string | undefined, width: string | undefined): PcieLink {
  const lanes = amountOf(width) ?? 0;
  // A device that has dropped off the bus reports 255.
  return { generation: parseGeneration(speed), width: lanes <= 32 ? lanes : 0 };
}

/**
 * Formats a link as generation and lane count, such as `3.0 x 4`, or `0.0 x 0` if unknown. The
 * format comes from the CoreLink project.
 */
export function pcieText({ generation, width }: PcieLink): string {
  return `${generation}.0 x ${width}`;
}

/**
 * Finds the PCIe bottleneck: the lowest generation and, independently, the lowest width of all
 * hops, ignoring unknown values. It uses the negotiated width but not the negotiated generation,
 * which drops while the GPU is idle and recovers under load.
 * @param hops The path from the GPU to the root.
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

/**
 * Drops the two hops inside an Intel Arc card, which always report 2.5 GT/s and one lane. The card's
 * real link is that of its outer bridge.
 */
export function withoutInnerHops(hops: readonly PcieHop[]): readonly PcieHop[] {
  const areInner = hops.slice(0, 2).every(({ max }) => max.generation === 1 && max.width === 1);
  return hops.length > 2 && areInner ? hops.slice(2) : hops;
}

function usableWidth({ max, current }: PcieHop): number {
  return leastOf(max.width, current.width);
}

/** Returns the smallest known (non-zero) value. */
function leastOf(...values: readonly number[]): number {
  const known = values.filter((value) => value > 0);
  return known.length === 0 ? 0 : Math.min(...known);
}

const busAddress = /^([0-9a-f]{4,8}):([0-9a-f]{2}:[0-9a-f]{2}\.[0-7])$/i;

/**
 * Converts a PCI address to sysfs format: nvidia-smi's `00000000:AF:00.0` becomes `0000:af:00.0`.
 */
export function sysfsAddress(text: string): string | undefined {
  const [, domain, rest] = busAddress.exec(text.trim()) ?? [];
  if (domain === undefined || rest === undefined) return undefined;
  return `${domain.replace(/^0+(?=[0-9a-f]{4})/i, '')}:${rest}`.toLowerCase();
}

/**
 * Returns the addresses of a device and then its bridges, given its real path under `/sys/devices`.
 */
export function hopsOf(realPath: string): readonly string[] {
  return realPath
    .split('/')
    .filter((part) => busAddress.test(part))
    .reverse();
}
