"""The console in a browser, at a real cluster."""

import os

from http_test import TOKEN, port_of, served
from support.browser import Browser
from support.cluster import ClusterTest, agree, wait_until
from support.nginx import Nginx
from support.programs import Stories
from support.voters import Voters, voters_are

SCREENSHOTS = os.environ.get("SCREENSHOTS")  # a folder, to look at them


class Console(ClusterTest, Stories, Voters):
    def browse(self, port, path="/", **how):
        browser = Browser(**how)
        self.addCleanup(browser.close)
        browser.open(f"http://127.0.0.1:{port}{path}")
        return browser

    def log_in(self, page):
        wait_until("the page asks for the token",
                   lambda: page.run("return !document.forms.login.hidden"))
        page.run(f"document.forms.login.token.value = '{TOKEN}'; "
                 "document.forms.login.requestSubmit()")

    def keep(self, browser, name):
        if SCREENSHOTS:
            browser.screenshot(os.path.join(SCREENSHOTS, f"{name}.png"))

    def test_killed_node_is_named_and_text_stays_text(self):
        nodes = self.cluster.start(3, **{"admin.bind": "127.0.0.1:0"})
        nodes[1].set("<script>document.title='x'</script>", "<b>bold</b>")
        for node in nodes[1:]:
            self.recv(node, "--follow")
        source = self.source(nodes[0], "--sinks", "2")
        page = self.browse(port_of(nodes[0]))
        page.wait_for("All 3 nodes are active")
        source.write([b"%d" % i for i in range(1000)])
        page.wait_for("<script>document.title='x'</script>", "#keys")
        self.assertEqual(page.run("return document.title"), "Weft")
        self.assertEqual(page.run("return document.querySelectorAll('#keys b').length"), 0)
        page.wait_for("node 1 (n1)\tnode 3 (n3)", "#flows")
        nodes[0].call("barrier")
        page.wait_for("committed", "#checkpoints")
        self.keep(page, "healthy")

        nodes[2].kill()
        page.wait_for("node 3 (n3) is dead", "#verdict")
        self.assertTrue(page.text("#nodes").startswith("n3 dead"), page.text("#nodes"))
        self.keep(page, "dead")
        agree(nodes[:2], (1, 2))

    def test_verdict_is_that_of_health(self):
        nodes = self.cluster.start(2)
        wrong = {"gossip.advertise": "127.0.0.1:9"}
        page = self.browse(port_of(
            self.cluster.node(3, **{"admin.bind": "127.0.0.1:0", **wrong}).start()))
        page.wait_for("node 3 (n3) is not healthy: other nodes cannot reach this node", "#verdict")
        for node in nodes:
            node.kill()
        page.wait_for("node 3 (n3) is active alone: lost contact with node 1 (n1), node 2 (n2)",
                      "#verdict")

    def test_verdict_is_red_when_all_nodes_are_live_but_cannot_commit(self):
        nodes = self.start_nodes(2, **{"admin.bind": "127.0.0.1:0"})
        self.commit_record(nodes[1], b"weft")
        voters_are(nodes, 1)
        nodes[0].kill()
        os.unlink(os.path.join(self.data_dir(1), "commits"))
        agree([self.start_node(1), nodes[1]], (1, 2))
        page = self.browse(port_of(nodes[1]))
        page.wait_for("cannot commit: waiting for node 1, the only voter", "#verdict")
        self.assertEqual(page.run("return document.getElementById('verdict').className"), "bad")

    def test_token_is_asked_for_if_there_is_one(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        page = self.browse(port_of(node), width=400, dark=True)
        self.log_in(page)
        page.wait_for("The only node is active")
        self.assertLessEqual(page.run("return document.documentElement.scrollWidth"), 400)
        self.keep(page, "narrow")

    def test_page_works_below_the_path_of_a_proxy(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        nginx = Nginx(self.cluster.dir, port_of(node))
        self.addCleanup(nginx.close)
        page = self.browse(nginx.port, "/weft/")
        page.run("sessionStorage.setItem('token', 'of another page')")
        self.log_in(page)
        page.wait_for("The only node is active")
        page.open(f"http://127.0.0.1:{nginx.port}/weft/")
        page.wait_for("The only node is active")
        self.assertEqual(page.run("return sessionStorage.getItem('token')"), "of another page")
        nginx.close()
        page.wait_for("The node that serves this page is not responding")


if __name__ == "__main__":
    import unittest

    unittest.main()
