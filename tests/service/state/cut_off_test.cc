#include "schema/login_certificate.h"
#include "schema/records_codec.h"
#include "tests/service/state/access_fixture.h"

namespace coord::service {
namespace {

constexpr std::uint64_t kMinuteMs = 60'000;
constexpr std::uint64_t kYearMs = kMinuteMs * 60 * 24 * 365;
constexpr std::uint64_t kRevokedMs = 57 * kYearMs;

LoginCertificate login_file(char digit, std::uint64_t issued_ms) {
  return {std::string(kFingerprintDigits, digit), issued_ms};
}

commands::CommandFill with_file(std::string user, LoginCertificate file,
                                commands::CommandFill command) {
  return commands::as(std::move(user), [file, command](schema::Command::Builder out) {
    out.setCertificate(to_data(certificate_reference(file.fingerprint, file.issued_ms)));
    command(out);
  });
}

struct Spared {
  std::vector<LoginCertificate> files = {};
  bool password = false;
  std::uint64_t callers_clock_ms = 0;
};

commands::CommandFill revoke_logins(std::string user, Spared spared = {}) {
  return [user, spared](schema::Command::Builder command) {
    auto change = command.initAuth().initChange();
    change.initCutOff().setClockMs(spared.callers_clock_ms);
    auto revocation = change.initRevokeLogins();
    revocation.setUser(user);
    revocation.setKeepPassword(spared.password);
    auto kept = revocation.initKept(list_size(spared.files.size()));
    for (unsigned i = 0; i < kept.size(); ++i) encode_certificate(spared.files[i], kept[i]);
  };
}

commands::CommandFill restore_logins(std::string user) {
  return
      [user](schema::Command::Builder out) { out.initAuth().initChange().setRestoreLogins(user); };
}

class CutOffs : public AccessFixture {
 protected:
  void reach_the_level() {
    m_.apply(commands::raise_level(kCutOffLevel));
    m_.set_now(kRevokedMs);
  }
  // Whether a write in the log takes effect.
  bool works(const LoginCertificate& file, const std::string& user = "ann") {
    const auto write = commands::writes({commands::grant(++lease_)});
    return code(m_.apply(with_file(user, file, write)).writes.at(0)) == "ok";
  }

  const LoginCertificate old_ = login_file('a', kRevokedMs - kYearMs);
  const LoginCertificate recent_ = login_file('b', kRevokedMs - 1);
  std::uint64_t lease_ = 0;
};

TEST_F(CutOffs, BelowTheLevel_NothingIsRevokedOrStored) {
  m_.apply(commands::raise_level(kCutOffLevel - 1));
  m_.set_now(kRevokedMs);
  EXPECT_EQ(by_root(revoke_logins("ann")), "unsupported");
  EXPECT_EQ(by_root(restore_logins("ann")), "unsupported");
  administer({commands::remove_user("ann"), commands::add_user("ann")});
  EXPECT_EQ(access().cut_off("ann"), CutOff());
}

TEST_F(CutOffs, Revocation_EndsEveryFileButTheKeptOne_EvenANewerOne) {
  reach_the_level();
  administer({revoke_logins("ann", {.files = {old_}})});
  m_.restart();
  EXPECT_TRUE(works(old_));
  EXPECT_FALSE(works(recent_));
  EXPECT_FALSE(works(login_file('c', kRevokedMs)));
  EXPECT_FALSE(works(login_file('c', old_.issued_ms)));
  EXPECT_TRUE(works(login_file('c', kRevokedMs + 1)));
  EXPECT_TRUE(works(recent_, "bob"));
  EXPECT_EQ(run(with_file("ann", recent_, commands::set_password("ann", "x"))), "unauthenticated");
}

TEST_F(CutOffs, RevokedFile_CannotBeKept_UntilTheLoginsAreRestored) {
  reach_the_level();
  administer({revoke_logins("ann", {.files = {old_}}), revoke_logins("ann", {.files = {old_}})});
  EXPECT_EQ(by_root(revoke_logins("ann", {.files = {old_, recent_}})), "invalidArgument");
  EXPECT_FALSE(works(recent_));
  administer({revoke_logins("ann")});
  EXPECT_FALSE(works(old_));
  administer({restore_logins("ann")});
  m_.restart();
  EXPECT_TRUE(works(old_) && works(recent_));
}

TEST_F(CutOffs, BadRevocation_IsRefused) {
  reach_the_level();
  EXPECT_EQ(by_root(restore_logins("eve")), "userNotFound");
  EXPECT_EQ(by_root(revoke_logins("ann", {.files = {login_file('G', 1)}})), "invalidArgument");
  EXPECT_EQ(by_root(revoke_logins("ann", {.files = std::vector(kKeptLoginsMax + 1, old_)})),
            "invalidArgument");
  EXPECT_EQ(run(commands::as("bob", revoke_logins("ann"))), "permissionDenied");
  EXPECT_EQ(run(commands::as("ann", restore_logins("ann"))), "permissionDenied");
  EXPECT_TRUE(works(old_));
}

TEST_F(CutOffs, Revocation_EndsThePasswordAndItsTokens_UnlessKept) {
  reach_the_level();
  ASSERT_EQ(log_in("ann", "t", kYearMs), "ok");
  administer({revoke_logins("ann", {.password = true})});
  EXPECT_EQ(code(write_as("ann", commands::grant(100), "t")), "ok");
  administer({revoke_logins("ann")});
  EXPECT_EQ(code(write_as("ann", commands::grant(101), "t")), "unauthenticated");
  EXPECT_EQ(log_in("ann", "u", kYearMs), "unauthenticated");
  EXPECT_EQ(access().token_count(), 0u);
}

TEST_F(CutOffs, Administrator_CannotEndTheOwnLogin) {
  reach_the_level();
  administer({commands::set_password("root", "hash of root")});
  ASSERT_EQ(log_in("root", "t", kYearMs), "ok");
  EXPECT_EQ(run(commands::as("root", "t", revoke_logins("root"))), "invalidArgument");
  EXPECT_EQ(run(with_file("root", old_, revoke_logins("root", {{recent_}, true}))),
            "invalidArgument");
  EXPECT_EQ(run(commands::as("root", "t", revoke_logins("root", {{old_}, true}))), "ok");
  EXPECT_EQ(run(with_file("root", old_, revoke_logins("root", {.files = {old_}}))), "ok");
}

TEST_F(CutOffs, RemovedUsersFiles_StayRevoked_UnlessTheRemovalOmitsThat) {
  reach_the_level();
  administer({revoke_logins("ann", {.files = {old_}}), commands::remove_user("ann")});
  administer({[](schema::Command::Builder command) {
    commands::remove_user("bob")(command);
    command.getAuth().getChange().initCutOff().setOmit(true);
  }});
  m_.restart();
  administer({commands::add_user("ann"), commands::add_user("bob")});
  EXPECT_FALSE(works(old_));
  EXPECT_TRUE(works(login_file('c', access().cut_off("ann").time_ms + 1)));
  EXPECT_TRUE(works(old_, "bob"));
}

TEST_F(CutOffs, NameWithoutAUser_CanBeRevoked) {
  reach_the_level();
  administer({revoke_logins("eve"), commands::add_user("eve")});
  EXPECT_FALSE(works(old_, "eve"));
}

TEST_F(CutOffs, CallersClock_CountsIfItIsAhead_ByUpToAnHour) {
  reach_the_level();
  administer({revoke_logins("ann", {.callers_clock_ms = kRevokedMs - 10 * kMinuteMs}),
              revoke_logins("bob", {.callers_clock_ms = kRevokedMs + 10 * kMinuteMs})});
  EXPECT_EQ(access().cut_off("ann").time_ms, kRevokedMs);
  EXPECT_EQ(access().cut_off("bob").time_ms, kRevokedMs + 10 * kMinuteMs);
  administer({revoke_logins("bob", {.callers_clock_ms = UINT64_MAX})});
  EXPECT_EQ(access().cut_off("bob").time_ms, kRevokedMs + 60 * kMinuteMs);
}

TEST_F(CutOffs, LeaderAYearAhead_AffectsOnlyItsOwnRevocation) {
  reach_the_level();
  m_.set_now(kRevokedMs + kYearMs);
  administer({revoke_logins("ann")});
  m_.set_now(kRevokedMs);
  administer({revoke_logins("bob")});
  EXPECT_TRUE(works(login_file('c', kRevokedMs + 1), "bob"));
  const LoginCertificate stamped_above = login_file('d', kRevokedMs + kYearMs + 1);
  EXPECT_TRUE(works(stamped_above));
  administer({revoke_logins("ann")});
  EXPECT_FALSE(works(stamped_above));
}

TEST(LoginCertificates, OnlyAMarkedSerialHasATime) {
  const std::string serial = marked_serial(kRevokedMs, std::string(kSerialRandomBytes, '\xff'));
  EXPECT_EQ(time_in_serial(serial), kRevokedMs);
  EXPECT_EQ(time_in_serial(serial + 'x'), std::nullopt);
  EXPECT_EQ(time_in_serial('D' + serial.substr(1)), std::nullopt);
}

}  // namespace
}  // namespace coord::service
