#!/usr/bin/python3
"""Makes the picture of the console that the README shows."""

from fixture import SETTINGS, browser, load_page, open_key, put, put_many, running
from harness import ROOT

with running():
    put_many([f"jobs/{number}" for number in range(1200)])
    put("config/payments/settings.json", SETTINGS.replace("800", "1200"))
    load_page()
    browser.resize(1100, 790)
    open_key("config/payments/settings.json")
    browser.click("Changed by", "summary")
    browser.find(".diff")
    browser.find("#health", "Healthy")
    browser.find("a.node .usage")
    picture = browser.picture("light")
    assert len(picture) < 100_000, f"the picture has {len(picture)} bytes"
    (ROOT / "service/console/picture.png").write_bytes(picture)
