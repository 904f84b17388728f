/** The page, colours and elements that all charts share. */

const width = 800;
export const left = 64;
export const right = 770;
const legendTop = 48;
export const rowHeight = 18;
/** A conservative estimate of the average character width, in pixels. */
export const letterWidth = 7.5;
/** These colours are legible on both light and dark backgrounds. */
const colours = ['#2f86d1', '#e07b28', '#2e9e77', '#c65b9b', '#9a8420', '#7d74d6'];

const style = `
  text { font: 12px system-ui, 'DejaVu Sans', sans-serif; fill: #333 }
  .title { font-size: 15px; font-weight: 600 }
  .ground { fill: #fff }
  .grid { stroke: #ddd }
  .mark { fill: #d33; fill-opacity: 0.15 }
  .line { fill: none; stroke-width: 2; stroke-linejoin: round; stroke-linecap: round }
  @media (prefers-color-scheme: dark) {
    text { fill: #ddd }
    .ground { fill: #161b22 }
    .grid { stroke: #3a414a }
    .mark { fill-opacity: 0.35 }
  }`;

export function renderDocument(title: string, height: number, parts: readonly string[]): string {
  const dimensions = `width="${width}" height="${height}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${dimensions} viewBox="0 0 ${width} ${height}">`,
    `<title>${escapeXml(title)}</title>`,
    `<style>${style}\n</style>`,
    `<rect class="ground" ${dimensions}/>`,
    text(left, 26, title, 'class="title"'),
    ...parts,
    '</svg>\n',
  ].join('\n');
}

export function assignColours(names: readonly string[]): (name: string) => string {
  return (name) => colours[names.indexOf(name) % colours.length] ?? '';
}

/** SVG elements drawn above the panels, and the y coordinate at which they end. */
export interface Rows {
  readonly parts: readonly string[];
  readonly bottom: number;
}

/** A single series needs no legend. */
export function renderLegend(names: readonly string[], colourOf: (name: string) => string): Rows {
  if (names.length < 2) return { parts: [], bottom: legendTop };
  const columnWidth = Math.max(...names.map(({ length }) => length)) * letterWidth + 40;
  const columns = Math.max(1, Math.floor((right - left) / columnWidth));
  const parts = names.flatMap((name, index) => {
    const at = left + (index % columns) * columnWidth;
    const y = legendTop + Math.floor(index / columns) * rowHeight;
    return [line(colourOf(name), `M${at} ${y - 4}h16`), text(at + 22, y, name)];
  });
  return { parts, bottom: legendTop + Math.ceil(names.length / columns) * rowHeight };
}

export const middle = 'text-anchor="middle"';

export function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${formatPixels(x)}" y="${formatPixels(y)}" ${attributes}>${escapeXml(content)}</text>`;
}

function escapeXml(content: string): string {
  return content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}

export function line(colour: string, path: string, isDashed = false): string {
  const dashes = isDashed ? ' stroke-dasharray="6 8"' : '';
  return `<path class="line" stroke="${colour}"${dashes} d="${path}"/>`;
}

export function formatPixels(pixels: number): string {
  return String(Math.round(pixels * 10) / 10);
}
