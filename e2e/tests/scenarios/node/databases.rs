//! SQLite and Git on one node and on two, with the default options.

use super::{one_winner::in_each_mode, program::Program, *};

/// Its errors show as `EIO`.
const SQL: &str = "exec('def sql(text):\\n try: return db.execute(text).fetchall()\\n \
    except sqlite3.OperationalError as error: print(error, file=sys.stderr); raise OSError(errno.EIO, None)')";
const CONNECT: &str = "db = sqlite3.connect('app.db', timeout=60, isolation_level=None)";

fn connect(program: &mut Program) {
    program.run("import sqlite3");
    program.run(SQL);
    program.run(CONNECT);
}

#[test]
fn two_nodes_create_one_database_and_lose_no_commit() {
    in_each_mode(|_, mut programs| {
        programs.iter_mut().for_each(connect);
        for line in [
            "sql('CREATE TABLE IF NOT EXISTS t (id)')",
            "for id in range(15): sql('INSERT INTO t VALUES (1)')",
            "assert sql('SELECT count(*) FROM t') == [(30,)]",
            "db.close()",
            "assert os.listdir() == ['app.db'], os.listdir()",
        ] {
            for program in &mut programs {
                program.send(line);
            }
            assert_eq!(
                programs.each_ref().map(|it| it.answer().unwrap()),
                ["ok"; 2],
                "{line}"
            );
        }
        programs.into_iter().for_each(Program::end);
    });
}

#[test]
fn a_second_node_cannot_use_a_write_ahead_log_that_is_open() {
    in_each_mode(|_, [mut one, mut other]| {
        connect(&mut one);
        one.run("sql('PRAGMA journal_mode=WAL'); sql('CREATE TABLE t (id)')");
        connect(&mut other);
        other.send("sql('INSERT INTO t VALUES (2)')");
        assert_eq!(other.answer().unwrap(), "EIO");
        other.run("db.close()");
        one.run("sql('INSERT INTO t VALUES (1)'); db.close()");
        other.run(CONNECT);
        other.run("assert sql('SELECT * FROM t') == [(1,)]; db.close()");
        other.run("assert os.listdir() == ['app.db'], os.listdir()");
        one.end();
        other.end();
    });
}

#[test]
fn transactions_on_one_node_ask_the_masters_for_no_lock() {
    in_each_mode(|node, [mut one, other]| {
        connect(&mut one);
        one.run("sql('CREATE TABLE t (id)')");
        let before = node.calls("Lock");
        let started = Instant::now();
        one.run("for id in range(20): sql('INSERT INTO t VALUES (1)')");
        let renewals = started.elapsed().as_secs() / 5 + 1;
        assert!(node.calls("Lock") - before <= renewals);
        one.end();
        other.end();
    });
}

#[test]
fn two_nodes_push_to_one_branch_and_lose_no_commit() {
    const GIT: &str = "import subprocess, tempfile; shared = os.path.abspath('shared.git'); \
        own = tempfile.TemporaryDirectory(); \
        git = lambda *words: subprocess.run(['git', '-c', 'user.name=n', '-c', 'user.email=n@example.com', \
        '-c', 'safe.directory=*', *words], cwd=own.name, capture_output=True, text=True)";
    // A push fails if the other node was faster.
    const PUSH: &str = "for n in range(4): git('commit', '--allow-empty', '-m', own.name + str(n)); \
        assert any(git('pull', '--rebase', shared, 'main') and git('push', shared, 'HEAD:main').returncode == 0 for _ in range(20))";
    in_each_mode(|_, mut programs| {
        for program in &mut programs {
            program.run(GIT);
        }
        programs[0].run("git('init', '--bare', '-b', 'main', shared); git('init'); git('commit', '--allow-empty', '-m', 'first')");
        programs[0].run("git('push', shared, 'HEAD:main').check_returncode()");
        programs[1].run("git('clone', shared, '.').check_returncode()");
        for line in [
            PUSH,
            "assert git('-C', shared, 'rev-list', '--count', 'main').stdout == '9\\n'",
            "git('-C', shared, 'fsck').check_returncode(); own.cleanup()",
        ] {
            for program in &mut programs {
                program.send(line);
            }
            let answers = programs.each_ref().map(|it| it.answer().unwrap());
            assert_eq!(answers, ["ok"; 2], "{line}");
        }
        programs.into_iter().for_each(Program::end);
    });
}
