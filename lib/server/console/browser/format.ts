/** Formats quantities for display. An unknown value is shown as a dash. */
export type Format = (value: number | null | undefined) => string;

export const unknown = '–';

const threeDigits = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });

function scaled(base: number, units: readonly string[]): Format {
  return (value) => {
    if (typeof value !== 'number') return unknown;
    const power = Math.max(
      0,
      units.findLastIndex((_, index) => value >= base ** index),
    );
    return `${threeDigits.format(value / base ** power)}${units[power]}`;
  };
}

export const formatCount: Format = (value) => value?.toLocaleString('en') ?? unknown;
export const formatRate = scaled(1000, ['', 'k', 'M']);
export const formatBytes = scaled(1024, [' B', ' KiB', ' MiB', ' GiB', ' TiB']);
export const formatMicroseconds = scaled(1000, [' µs', ' ms', ' s']);

export function formatTime(atMs: number): string {
  return new Date(atMs).toLocaleTimeString('en-GB');
}

export function formatDateTime(atMs: number): string {
  const date = new Date(atMs).toLocaleDateString('en', { month: 'short', day: 'numeric' });
  return `${date}, ${formatTime(atMs)}`;
}
