/** String ordering for `locale-collate`, which takes POSIX locale names such as `sv_SE.UTF-8`. */

const byteOrderLocale = /^(|C|POSIX|C\.utf-?8)$/i;
const posixLocale = /^([a-z]{2,3})(?:[_-]([a-z]{2}))?(?:\.[\w-]+)?(?:@\w+)?$/i;

function languageTag(locale: string): string | undefined {
  const [, language, region] = posixLocale.exec(locale) ?? [];
  if (language === undefined) return undefined;
  return Intl.Collator.supportedLocalesOf(region ? `${language}-${region}` : language)[0];
}

export function isKnownLocale(locale: string): boolean {
  return byteOrderLocale.test(locale) || languageTag(locale) !== undefined;
}

/** Returns undefined if the locale orders strings by their bytes. */
export function collatorOf(locale: string): Intl.Collator | undefined {
  const tag = languageTag(locale);
  return tag === undefined ? undefined : new Intl.Collator(tag);
}
