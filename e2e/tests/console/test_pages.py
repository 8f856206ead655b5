"""The pages of `forebay ui` in Chromium. Screenshots go to the directory SCREENSHOTS."""

import os
import shutil
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import quote, urlsplit

import pytest
from api import fetch
from daemons import until
from playwright.sync_api import expect, sync_playwright

FILE = "/warehouse/orders/part-000.parquet"
COMMON = ["", "datasets", "workers", "masters", "jobs", "usage", "search?q=*.parquet"]
PAGES = {
    "busy": [*COMMON, "dataset?path=/warehouse", "files?path=/imagenet", f"explain?path={FILE}"],
    "empty": [*COMMON, "dataset?path=/nothing", "files?path=/nothing"],
}
LOOKS = {"light": ("light", 1280), "dark": ("dark", 1000), "phone": ("light", 320)}
CUT_OFF = """[...document.querySelectorAll("header *, main *")]
    .filter(it => !it.closest("svg") && it.getBoundingClientRect().right > innerWidth - 8)
    .map(it => it.textContent)"""

expect.set_options(timeout=60_000)


@pytest.fixture(scope="module")
def browser():
    offline = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    with sync_playwright() as driver:
        yield driver.chromium.launch(executable_path=shutil.which("chromium"), args=offline)


@pytest.fixture
def page(browser):
    """Fails the test on any error of a script, a request or the content security policy."""
    errors = []
    with browser.new_page() as page:
        page.on("pageerror", lambda error: errors.append(error))
        page.on("console", lambda line: errors.append(line.text))
        page.on("dialog", lambda it: (it.type == "confirm" or errors.append(it), it.accept()))
        yield page
    assert not errors


@pytest.mark.parametrize("look", LOOKS)
@pytest.mark.parametrize("cluster", PAGES)
def test_every_page_fits_its_screen(request, page, cluster, look):
    url, (scheme, width) = request.getfixturevalue(cluster).url, LOOKS[look]
    page.emulate_media(color_scheme=scheme)
    page.set_viewport_size({"width": width, "height": 640})
    for route in PAGES[cluster]:
        assert page.goto(url + route).ok, route
        name = route.partition("?")[0] or "overview"
        page.screenshot(
            path=f"{os.environ['SCREENSHOTS']}/{cluster}-{look}-{name}.png", full_page=True
        )
        assert page.evaluate("document.documentElement.scrollWidth") <= width, route
        assert page.evaluate(CUT_OFF) == [], route
        red = page.evaluate(r"+getComputedStyle(document.body).color.match(/\d+/)")
        assert (red > 128) == (scheme == "dark")


def test_a_problem_comes_first_with_its_remedy(page, busy):
    page.goto(busy.url)
    first = page.locator("#body > *").first
    expect(first).to_contain_text("warehouse")
    expect(first).to_contain_text("What to do: ")


def test_a_file_is_found_and_loaded_by_keyboard(page, busy):
    def tab_to(role, name):
        target = page.get_by_role(role, name=name)
        for _ in range(30):
            page.keyboard.press("Tab")
            if target.evaluate("it => it == document.activeElement"):
                break
        expect(target).to_be_focused()
        expect(target).not_to_have_css("outline-style", "none")

    page.goto(busy.url)
    for role, name, text in (
        ("link", "Files", ""),
        ("searchbox", "Name", "part-001"),
        ("link", "part-001", ""),
    ):
        tab_to(role, name)
        with page.expect_navigation():
            page.keyboard.type(f"{text}\n")
    for button, state in ("Load", "complete"), ("Free", "home, not cached"):
        tab_to("button", button)
        with page.expect_response("**/api/v1/**") as response:
            page.keyboard.press("Enter")
        expect(page.get_by_role("status")).to_have_text(response.value.json()["message"])
        until(
            lambda state=state: state in str(fetch(page.url.replace("/explain", "/api/v1/explain")))
        )


def test_names_stay_text(page, busy):
    for route in "files?path=/imagenet", "search?q=%3E%22":
        page.goto(busy.url + route)
        assert page.locator("img").count() == 0
        page.get_by_role("link", name="<img src=x onerror=alert(1)>").click()
        expect(page.locator("h1")).to_contain_text("&amp; ?#%2F+")
        assert page.locator("img").count() == 0
        assert not set("\u202e\x1b") & set(page.content())


def test_a_long_directory_is_paged(page, busy):
    page.goto(f"{busy.url}files?path=/imagenet/train/n00000000")
    expect(page.locator("tbody tr")).to_have_count(100)
    page.get_by_role("link", name="Next").click()
    expect(page.locator("tbody tr")).to_have_count(20)
    page.get_by_role("link", name="Previous").click()
    expect(page.locator("tbody tr")).to_have_count(100)


def test_search_takes_what_people_type(page, busy):
    for typed in "PART-001", "s3://lake/warehouse/orders/part-001.parquet", " ?#":
        page.goto(f"{busy.url}search?q={quote(typed)}")
        expect(page.locator("tbody tr")).to_have_count(1)


def test_a_wrong_size_is_shown_with_its_form(browser, busy):
    with browser.new_page() as page:
        page.goto(f"{busy.url}search?q=part&min_size=large")
        expect(page.get_by_role("alert")).to_contain_text("such as 10MiB")
        expect(page.get_by_label("Minimum size")).to_have_value("large")


def test_the_page_opens_at_the_given_path(page, busy):
    page.goto(busy.bed.ui(busy.master, "/checkpoints"))
    expect(page.get_by_role("link", name="checkpoints")).to_be_visible()
    assert "imagenet" not in page.content()


def test_a_load_that_leaves_files_out_fails(empty):
    store = empty.bed.directory("store")
    (store / "large").write_bytes(bytes(80 << 20))
    master = empty.bed.playground(str(store), "--mounts=0", "--tier-size=64MiB")[0]["address"]
    url = urlsplit(empty.bed.ui(master))
    with closing(HTTPConnection(url.netloc)) as connection:
        connection.request("POST", f"{url.path}api/v1/load", headers={"X-Forebay-Action": "1"})
        response = connection.getresponse()
        assert "1 failed, such as /large: " in response.read().decode()
        assert response.status == 424


def test_figures_follow_the_cluster(page, busy):
    page.goto(busy.url)
    opens = page.get_by_text("opens found the whole file")
    before = opens.inner_text()
    busy.read(100)
    expect(opens).not_to_have_text(before)


@pytest.mark.parametrize(
    ("request_line", "headers", "status"),
    [
        ("GET {}", {}, 200),
        ("GET /", {}, 403),
        (f"GET /{'0' * 32}/", {}, 403),
        ("GET {}", {"Host": "other.example"}, 403),
        ("POST {}api/v1/free?path=/nothing", {}, 403),
        ("POST {}api/v1/free", {"X-Forebay-Action": "1", "Origin": "http://other.example"}, 403),
        ("GET {}usage?since=401d", {}, 400),
        ("GET {}search?name=[", {}, 400),
        ("GET {}search?name=" + "a" * 257, {}, 400),
        ("GET {}search?limit=1001", {}, 400),
        ("GET {}files?path=" + "a/" * 3000, {}, 400),
        ("GET {}explain?path=/nothing/x", {}, 404),
    ],
    ids=lambda value: str(value)[:30],
)
def test_strangers_and_bad_input_are_refused(empty, request_line, headers, status):
    url = urlsplit(empty.url)
    with closing(HTTPConnection(url.netloc)) as connection:
        connection.request(*request_line.format(url.path).split(), headers=headers)
        assert connection.getresponse().status == status
