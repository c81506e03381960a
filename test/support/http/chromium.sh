#!/bin/sh
# Starts Chromium without the popups of its address bar and without a spare renderer. These extra renderers would double
# the CPU time that each new page needs. Chromium only uses the last `--disable-features` flag, so a second flag would
# replace Playwright's list. This script extends that list instead.
for flag; do
  shift
  case $flag in
    --disable-features=*) flag="$flag,WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess" ;;
  esac
  set -- "$@" "$flag"
done
exec chromium "$@"
