/** The compiled files of the page, by name. scripts/bundle-console.mjs generates the module. */
export declare const files: Readonly<
  Record<'index.html' | 'main.js' | 'style.css' | 'icon.svg', string>
>;
