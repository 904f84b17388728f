/** Judges the parts of a release check, and formats its report. */

export interface Group {
  readonly name: string;
  /** Matches the line in which a part reports what it has checked. Its groups are numbers. */
  readonly summary: RegExp;
  /** The meaning of each number. The first one counts the checks, so it must not be 0. */
  readonly units: readonly string[];
}

export interface Part {
  readonly id: string;
  readonly group: Group;
  /** The arguments of `node`. */
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Lists the prerequisites that this machine lacks. */
  missing?(): readonly string[];
}

export interface Verdict {
  readonly status: 'passed' | 'failed' | 'skipped';
  /** One for each unit of the part's group, or none if the part has reported nothing. */
  readonly counts: readonly number[];
  /** Why the part has not passed. */
  readonly reason: string;
}

export interface Result extends Verdict {
  readonly commit: string;
  readonly seconds: number;
}

export type Results = Readonly<Record<string, Result>>;

const maxReasonChars = 200;

/** A part that exits normally without having checked anything does not pass. */
export function judge({ summary }: Group, hasSucceeded: boolean, output: string): Verdict {
  const lines = output.split('\n').filter((line) => line.trim() !== '');
  const line = lines.findLast((one) => summary.test(one));
  const counts = (summary.exec(line ?? '') ?? []).slice(1).map(Number);
  const reason = (line ?? lines.at(-1) ?? 'no output').trim().slice(0, maxReasonChars);
  if (!hasSucceeded) return { status: 'failed', counts, reason };
  return counts[0]
    ? { status: 'passed', counts, reason: '' }
    : { status: 'skipped', counts, reason };
}

export function hasPassed({ id }: Part, results: Results): boolean {
  return results[id]?.status === 'passed';
}

export function formatReport(commit: string, parts: readonly Part[], results: Results): string {
  const open = parts.filter((part) => !hasPassed(part, results));
  const groups = [...new Set(parts.map(({ group }) => group))];
  const earlier = new Set(parts.flatMap(({ id }) => results[id]?.commit ?? []));
  earlier.delete(commit);
  const paragraphs = [
    '# Release check',
    `Commit ${commit} has ${open.length === 0 ? 'passed' : '**not passed**'}: ` +
      `${parts.length - open.length} of ${parts.length} parts have passed.`,
    earlier.size > 0 &&
      `Some parts ran on commits with the same server: ${[...earlier].join(', ')}.`,
    formatTable(
      ['Group', 'Passed', 'Minutes', 'Totals'],
      groups.map((group) => summarize(group, parts, results)),
    ),
    open.length > 0 && '## Parts that have not passed',
    open.length > 0 &&
      formatTable(
        ['Part', 'Status', 'Reason'],
        open.map(({ id }) => [id, results[id]?.status ?? 'not run', results[id]?.reason ?? '']),
      ),
  ];
  return `${paragraphs.filter(Boolean).join('\n\n')}\n`;
}

function summarize(group: Group, all: readonly Part[], results: Results): readonly string[] {
  const parts = all.filter((part) => part.group === group);
  const sum = (of: (result: Result) => number | undefined): number =>
    parts.flatMap(({ id }) => results[id] ?? []).reduce((total, one) => total + (of(one) ?? 0), 0);
  const totals = group.units.map((unit, at) => `${sum(({ counts }) => counts[at])} ${unit}`);
  return [
    group.name,
    `${parts.filter((part) => hasPassed(part, results)).length} of ${parts.length}`,
    (sum(({ seconds }) => seconds) / 60).toFixed(0),
    totals.join(', '),
  ];
}

function formatTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const escapeCell = (text: string): string => text.replace(/[\\|<]/g, '\\$&');
  return [header, header.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map(escapeCell).join(' | ')} |`)
    .join('\n');
}
