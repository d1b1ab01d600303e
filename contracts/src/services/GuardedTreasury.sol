// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GuardedConsumer} from "../consumers/GuardedConsumer.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";

/// @title The ERC-20 functions that Treasury calls
/// @dev `approve` and `transfer` are declared without return values, because some tokens return none.
interface IToken {
    function approve(address spender, uint256 amount) external;
    function transfer(address to, uint256 amount) external;
    function balanceOf(address account) external view returns (uint256);
    function totalSupply() external view returns (uint256);
}

/// @title The ERC-4626 functions that Treasury calls
interface IVault {
    function asset() external view returns (IToken);
    function deposit(uint256 assets, address receiver) external returns (uint256 shares);
    function withdraw(uint256 assets, address receiver, address owner) external returns (uint256 shares);
    function maxWithdraw(address owner) external view returns (uint256 assets);
    function convertToAssets(uint256 shares) external view returns (uint256 assets);
}

/// @title Base contract that moves a treasury's assets to the best of several ERC-4626 vaults
/// @notice A result is a uint256 array: the index of the best vault, followed by the value of SHARE shares in each
/// vault. Operators can only move assets among the owner's vaults, at most `mostAtOnce` every `pause` seconds. The
/// owner can withdraw everything at any time.
abstract contract Rebalancing {
    /// @notice Only the owner may call this function.
    error NotTheOwner(address caller);
    /// @notice The last move was too recent. Deliver the result again at `until`.
    error TooEarly(uint256 until);
    /// @notice The result has the wrong length. It must have one number per vault, plus the index of the best vault.
    error OtherVaults(uint256 expected, uint256 actual);
    /// @notice The vault's share price differs from the price that operators observed, and may have been manipulated.
    /// Retry later.
    error OtherPrice(address vault, uint256 expected, uint256 actual);
    /// @notice The move would reduce the treasury's assets by more than the tolerance.
    error Loss(address vault, uint256 before, uint256 afterwards);
    /// @notice The token transfer did not change the treasury's balance.
    error NotPaid(address token);

    event Moved(IVault indexed to, uint256 assets);
    /// @notice Emitted when a vault is skipped during a move, because a call to it failed or its share price was off.
    event LeftOut(IVault indexed vault);

    /// @notice The number of shares by which vaults are priced. It is large enough to show a vault's yield with any
    /// number of decimals.
    uint256 public constant SHARE = 1e24;
    /// @notice The divisor for tolerances: a share price may deviate by 1/1,000 from the observed price, and a move may
    /// lose 1/1,000 of the amount.
    uint256 public constant TOLERANCE = 1_000;

    address public immutable owner;
    uint256 public immutable mostAtOnce;
    uint256 public immutable pause;
    IToken public immutable asset;

    IVault[] public vaults;
    uint256 public movedAt;

    constructor(IVault[] memory vaults_, address owner_, uint256 mostAtOnce_, uint256 pause_) {
        (vaults, owner, mostAtOnce, pause) = (vaults_, owner_, mostAtOnce_, pause_);
        asset = vaults_[0].asset();
    }

    modifier onlyBy(address allowed) {
        if (msg.sender != allowed) revert NotTheOwner(msg.sender);
        _;
    }

    /// @dev Checks the share price before a move and the loss after it. Anyone can deliver a result, so an attacker
    /// could sandwich the delivery between calls that manipulate a vault's price.
    modifier checkPriceAndLoss(IVault vault, uint256 assets, uint256 seen) {
        uint256 price = vault.convertToAssets(SHARE);
        uint256 deviation = price > seen ? price - seen : seen - price;
        if (deviation > seen / TOLERANCE) revert OtherPrice(address(vault), seen, price);
        uint256 before = asset.balanceOf(address(this)) + vault.maxWithdraw(address(this));
        _;
        uint256 afterwards = asset.balanceOf(address(this)) + vault.maxWithdraw(address(this));
        // Allow two extra units, because vaults round in their own favour.
        if (afterwards + assets / TOLERANCE + 2 < before) revert Loss(address(vault), before, afterwards);
    }

    /// @notice Sends assets from a vault to the owner. Pass the zero address to send idle assets. Only the owner may
    /// call this function.
    function takeOut(IVault vault, uint256 assets) external onlyBy(owner) {
        if (address(vault) == address(0)) takeToken(asset, assets);
        else vault.withdraw(assets, owner, address(this));
    }

    /// @notice Sends any token to the owner, such as the shares of a vault that blocks withdrawals. Only the owner may
    /// call this function.
    function takeToken(IToken token, uint256 amount) public onlyBy(owner) {
        uint256 before = token.balanceOf(address(this));
        token.transfer(owner, amount);
        if (amount != 0 && token.balanceOf(address(this)) == before) revert NotPaid(address(token));
    }

    /// @notice Returns the index of the vault that holds the most assets. A vault that reverts counts as empty.
    function main() external view returns (uint256 place) {
        uint256 most = 0;
        for (uint256 i = 0; i < vaults.length; ++i) {
            try this.heldIn{gas: _gasPerVault()}(vaults[i]) returns (uint256 assetsHeld) {
                if (assetsHeld > most) (most, place) = (assetsHeld, i);
            } catch {}
        }
    }

    /// @notice Returns the assets that the treasury can withdraw from a vault, or 0 if the vault reports more than the
    /// asset's total supply.
    function heldIn(IVault vault) public view returns (uint256 assets) {
        assets = vault.maxWithdraw(address(this));
        if (assets > asset.totalSupply()) return 0;
    }

    function _rebalance(bytes calldata result) internal {
        if (block.timestamp < movedAt + pause) revert TooEarly(movedAt + pause);
        uint256[] memory numbers = abi.decode(result, (uint256[]));
        if (numbers.length != vaults.length + 1) revert OtherVaults(vaults.length + 1, numbers.length);
        movedAt = block.timestamp;
        uint256 best = numbers[0];
        uint256 idle = asset.balanceOf(address(this));
        for (uint256 i = 0; i < vaults.length && idle < mostAtOnce; ++i) {
            if (i == best) continue;
            try this.fetch{gas: _gasPerVault()}(vaults[i], mostAtOnce - idle, numbers[i + 1]) {}
            catch {
                emit LeftOut(vaults[i]);
            }
            idle = asset.balanceOf(address(this));
        }
        uint256 moved = idle < mostAtOnce ? idle : mostAtOnce;
        if (moved != 0) _depositInto(vaults[best], moved, numbers[best + 1]);
        emit Moved(vaults[best], moved);
    }

    /// @notice Withdraws up to `most` assets from a vault. Only the treasury calls this function, as an external call,
    /// so that one failing vault does not revert the whole move.
    function fetch(IVault vault, uint256 most, uint256 seen) external onlyBy(address(this)) {
        uint256 assetsHeld = heldIn(vault);
        uint256 assets = assetsHeld < most ? assetsHeld : most;
        if (assets != 0) _withdrawFrom(vault, assets, seen);
    }

    function _withdrawFrom(IVault vault, uint256 assets, uint256 seen) private checkPriceAndLoss(vault, assets, seen) {
        vault.withdraw(assets, address(this), address(this));
    }

    function _depositInto(IVault vault, uint256 assets, uint256 seen) private checkPriceAndLoss(vault, assets, seen) {
        asset.approve(address(vault), assets);
        vault.deposit(assets, address(this));
        asset.approve(address(vault), 0);
    }

    /// @dev Returns the gas budget for one vault, so that no vault can consume the gas that the others need.
    function _gasPerVault() internal view returns (uint256) {
        return gasleft() / (vaults.length + 1);
    }
}

/// @title Consumer that moves a treasury's assets, for the workflow versions that its trust policy admits
/// @notice It keeps the share prices of the latest result as a checkpoint, from which operators measure each vault's
/// yield off-chain.
contract GuardedTreasury is GuardedConsumer, Rebalancing {
    uint256 private _checkpointAt;
    uint256[] private _checkpointPrices;

    constructor(
        Subscription memory subscription,
        IVault[] memory vaults_,
        address owner_,
        uint256 mostAtOnce_,
        uint256 pause_
    ) GuardedConsumer(subscription) Rebalancing(vaults_, owner_, mostAtOnce_, pause_) {
        _checkpointAt = block.timestamp;
        for (uint256 i = 0; i < vaults_.length; ++i) {
            _checkpointPrices.push(sharePrice(vaults_[i]));
        }
    }

    /// @notice Returns the time and the share prices of the latest result, or of the deployment before any result.
    function checkpoint() external view returns (uint256 time, uint256[] memory prices) {
        return (_checkpointAt, _checkpointPrices);
    }

    /// @notice Returns each vault's share price, with 0 for a vault that reverts or runs out of gas.
    function sharePrices() external view returns (uint256[] memory prices) {
        prices = new uint256[](vaults.length);
        for (uint256 i = 0; i < prices.length; ++i) {
            try this.sharePrice{gas: _gasPerVault()}(vaults[i]) returns (uint256 price) {
                prices[i] = price;
            } catch {}
        }
    }

    /// @notice Returns the value of SHARE shares of a vault, or 0 if the value is too large to be plausible.
    function sharePrice(IVault vault) public view returns (uint256 price) {
        price = vault.convertToAssets(SHARE);
        if (price > type(uint128).max) return 0;
    }

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        _rebalance(certified.result);
        uint256[] memory numbers = abi.decode(certified.result, (uint256[]));
        _checkpointAt = block.timestamp;
        for (uint256 i = 1; i < numbers.length; ++i) {
            _checkpointPrices[i - 1] = numbers[i];
        }
    }
}
